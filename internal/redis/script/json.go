package script

import (
	"fmt"
	"math"

	"kahuna/internal/redis/script/lua"
)

// jsonSettings is one instance of the cjson library, with the options of the lua-cjson manual.
type jsonSettings struct {
	// An array is too sparse if its largest index exceeds both sparseSafe and sparseRatio times the
	// number of its values. It then becomes an object if sparseConvert is on, and an error otherwise.
	sparseConvert           jsonSwitch
	sparseRatio, sparseSafe int

	encodeDepth, decodeDepth int
	precision                int
	// encodeInvalid and decodeInvalid allow numbers that JSON lacks, such as infinity.
	encodeInvalid, decodeInvalid jsonSwitch
	// keepBuffer has no effect.
	keepBuffer jsonSwitch
}

type jsonSwitch string

const (
	jsonOff  jsonSwitch = "off"
	jsonOn   jsonSwitch = "on"
	jsonNull jsonSwitch = "null" // only for encodeInvalid
)

var defaultJSONSettings = jsonSettings{
	sparseConvert: jsonOff, sparseRatio: 2, sparseSafe: 10, encodeDepth: 1000, decodeDepth: 1000, precision: lua.Digits,
	encodeInvalid: jsonOff, decodeInvalid: jsonOn, keepBuffer: jsonOn,
}

// jsonDepthMax limits nesting whatever the settings say, which bounds the Go stack.
const jsonDepthMax = 4000

var jsonConstants = map[string]lua.Value{"null": lua.Null{}, "_NAME": lua.String("cjson"), "_VERSION": lua.String("2.1.0")}

func (s *jsonSettings) functions() map[string]lua.Native {
	return map[string]lua.Native{
		"encode": s.encode, "decode": s.decode, "new": jsonNew,
		"encode_sparse_array": jsonSetter(
			switchOption(&s.sparseConvert), intOption(&s.sparseRatio, 0, math.MaxInt32), intOption(&s.sparseSafe, 0, math.MaxInt32)),
		"encode_max_depth":        jsonSetter(intOption(&s.encodeDepth, 1, math.MaxInt32)),
		"decode_max_depth":        jsonSetter(intOption(&s.decodeDepth, 1, math.MaxInt32)),
		"encode_number_precision": jsonSetter(intOption(&s.precision, 1, lua.Digits)),
		"encode_keep_buffer":      jsonSetter(switchOption(&s.keepBuffer)),
		"encode_invalid_numbers":  jsonSetter(switchOption(&s.encodeInvalid, string(jsonNull))),
		"decode_invalid_numbers":  jsonSetter(switchOption(&s.decodeInvalid)),
	}
}

// jsonNew returns a copy of the library with its own settings.
func jsonNew(th *lua.Thread) int {
	th.Step(100)
	settings := defaultJSONSettings
	t := lua.NewTable(th)
	fill(th, t, settings.functions(), jsonConstants)
	return push(th, t)
}

// jsonOption sets an option from argument i, unless that is nil, and returns the option's value.
type jsonOption func(th *lua.Thread, i int) lua.Value

// jsonSetter returns a function that has one argument and one result for each option.
func jsonSetter(options ...jsonOption) lua.Native {
	return func(th *lua.Thread) int {
		if th.Top() > len(options) {
			th.ArgError(len(options)+1, "found too many arguments")
		}
		th.SetTop(len(options))
		for i, option := range options {
			th.Push(option(th, i+1))
		}
		return len(options)
	}
}

func intOption(option *int, least, most int) jsonOption {
	return func(th *lua.Thread, i int) lua.Value {
		n := optInt(th, i, *option)
		if n < least || n > most {
			th.ArgError(1, fmt.Sprintf("expected integer between %d and %d", least, most))
		}
		*option = n
		return lua.Number(n)
	}
}

// switchOption accepts a boolean, "on", "off" and the given further words.
func switchOption(option *jsonSwitch, further ...string) jsonOption {
	words := append(further, string(jsonOff), string(jsonOn))
	return func(th *lua.Thread, i int) lua.Value {
		switch th.Arg(i) {
		case nil:
		case lua.Bool(true):
			*option = jsonOn
		case lua.Bool(false):
			*option = jsonOff
		default:
			*option = jsonSwitch(checkOption(th, i, words...))
		}
		if *option == jsonNull {
			return lua.String(jsonNull)
		}
		return lua.Bool(*option == jsonOn)
	}
}
