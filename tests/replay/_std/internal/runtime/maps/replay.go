package maps

import (
	"internal/abi"
	"internal/goarch"
	"internal/runtime/atomic"
	"unsafe"
)

// The layout of a large map with pointers as keys depends on their addresses, which differ between runs.
// This file makes its iterators follow the order of assignment instead, from a random position.

var (
	// assigned has, for each word of 2 GiB of addresses, the number of the last assignment with it as the key. It is
	// not on the heap, because tests measure that. The kernel provides only the pages in use.
	assigned    [1 << 28]uint32
	assignments atomic.Uint32
)

const sortedIter = -2 // the dirIdx of an iterator whose group points to the remaining keys

func holdsAddress(typ *abi.MapType) bool {
	kind := typ.Key.Kind()
	return kind == abi.Pointer || kind == abi.Chan || kind == abi.Interface
}

// lastAssignment returns the entry of assigned for the address in the last word of a key.
func lastAssignment(typ *abi.MapType, key unsafe.Pointer) *uint32 {
	address := *(*uintptr)(unsafe.Add(key, typ.Key.Size_-goarch.PtrSize))
	return &assigned[address/goarch.PtrSize%uintptr(len(assigned))]
}

func recordAssignment(typ *abi.MapType, key unsafe.Pointer) {
	if holdsAddress(typ) {
		*lastAssignment(typ, key) = assignments.Add(1)
	}
}

// assignedKey is a copy of a key, with the number of its last assignment.
type assignedKey struct {
	key    unsafe.Pointer
	number uint32
}

func (it *Iter) sortByAssignment() {
	if it.dirIdx < 0 || !holdsAddress(it.typ) {
		return
	}
	var keys []assignedKey
	for it.Next(); it.key != nil; it.Next() {
		keys = append(keys, assignedKey{newobject(it.typ.Key), *lastAssignment(it.typ, it.key)})
		typedmemmove(it.typ.Key, keys[len(keys)-1].key, it.key)
	}
	// This is Shellsort, because the runtime cannot import package slices.
	for gap := len(keys) / 2; gap > 0; gap /= 2 {
		for i := range keys {
			for j := i; j >= gap && keys[j].number < keys[j-gap].number; j -= gap {
				keys[j], keys[j-gap] = keys[j-gap], keys[j]
			}
		}
	}
	start, remaining := it.entryOffset%uint64(len(keys)), new([]assignedKey)
	*remaining = append(keys[start:], keys[:start]...)
	it.dirIdx, it.group.data = sortedIter, unsafe.Pointer(remaining)
}

func (it *Iter) nextSorted() {
	keys := (*[]assignedKey)(it.group.data)
	for it.key, it.elem = nil, nil; it.key == nil && len(*keys) > 0; *keys = (*keys)[1:] {
		it.key, it.elem, _ = it.m.getWithKey(it.typ, (*keys)[0].key)
	}
}
