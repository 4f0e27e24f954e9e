package script

import (
	"fmt"
	"reflect"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// The budget needs two things that gopher-lua does not export: the next instruction and the length
// of a table's array. The offsets are looked up by field name, so an incompatible version of
// gopher-lua panics at startup.
var (
	frameOffset    = offsetOf(reflect.TypeFor[lua.LState](), "currentFrame", reflect.Pointer)
	functionOffset = offsetOf(frameType(), "Fn", reflect.Pointer)
	pcOffset       = offsetOf(frameType(), "Pc", reflect.Int)
	arrayOffset    = offsetOf(reflect.TypeFor[lua.LTable](), "array", reflect.Slice)
)

func frameType() reflect.Type {
	f, _ := reflect.TypeFor[lua.LState]().FieldByName("currentFrame")
	return f.Type.Elem()
}

func offsetOf(t reflect.Type, name string, kind reflect.Kind) uintptr {
	f, ok := t.FieldByName(name)
	if !ok || f.Type.Kind() != kind {
		panic(fmt.Sprintf("script: gopher-lua's %v has no field %s of kind %v: package script does not support this gopher-lua version",
			t, name, kind))
	}
	return f.Offset
}

// nextInstruction returns the running function of l and the index of the instruction about to
// execute.
func nextInstruction(l *lua.LState) (fn *lua.LFunction, pc int) {
	frame := *(*unsafe.Pointer)(unsafe.Add(unsafe.Pointer(l), frameOffset))
	fn = *(**lua.LFunction)(unsafe.Add(frame, functionOffset))
	return fn, *(*int)(unsafe.Add(frame, pcOffset)) - 1
}

// arrayLen returns the length of a table's array part, including nil slots.
func arrayLen(t *lua.LTable) int {
	return len(*(*[]lua.LValue)(unsafe.Add(unsafe.Pointer(t), arrayOffset)))
}
