package kvcopy

import (
	"fmt"

	"kahuna/internal/app/kvfile"
)

// emitter takes commands that belong in one transaction.
type emitter func(commands ...[]string) error

// replace emits the commands that carry out the outcome of e, whatever the present type of its key.
func (im *importer) replace(e *entry, emit emitter) error {
	switch {
	case e.outcome == Deleted:
		return emit([]string{"DEL", e.Key})
	case e.Type == kvfile.Sequence:
		return emit(e.sequenceWrites...)
	case e.Type == kvfile.String:
		r, err := im.file.At(e.position).Next()
		if err != nil {
			return err
		}
		set := []string{"SET", e.Key, r.Value}
		if e.ExpireAt != 0 {
			set = append(set, "PXAT", fmt.Sprint(e.ExpireAt))
		}
		return emit(set)
	}
	if err := emit([]string{"DEL", e.Key}); err != nil {
		return err
	}
	if err := im.build(e, e.Key, emit); err != nil || e.ExpireAt == 0 {
		return err
	}
	return emit(e.expiryCommand())
}

func (e *entry) expiryCommand() []string {
	if e.ExpireAt == 0 {
		return []string{"PERSIST", e.Key}
	}
	return []string{"PEXPIREAT", e.Key, fmt.Sprint(e.ExpireAt)}
}

// build emits the commands that create the collection of e under a key that does not exist.
func (im *importer) build(e *entry, key string, emit emitter) error {
	in := e.elements(im.file)
	if e.Type == kvfile.Stream {
		return buildStream(key, in, emit)
	}
	for element, more := in.next(); more; {
		command := []string{collections[e.Type].add, key}
		for cost := 0; more && (cost == 0 || cost+costOf(element) <= commandBytesMax); element, more = in.next() {
			cost += costOf(element)
			switch e.Type {
			case kvfile.Hash:
				command = append(command, element.Name, element.Value)
			case kvfile.List:
				command = append(command, element.Value)
			case kvfile.Set:
				command = append(command, element.Name)
			case kvfile.SortedSet:
				command = append(command, element.Value, element.Name)
			}
		}
		if err := emit(command); err != nil {
			return err
		}
	}
	return in.err
}

// commandCost estimates the bytes of a command in a transaction.
func commandCost(command []string) int {
	return sum(command, func(arg string) int { return elementCost/2 + len(arg) })
}
