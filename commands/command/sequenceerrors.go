package command

import (
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// sequenceError returns the error for a status of a sequence operation whose text depends on the request.
// It returns "" for any other status or operation.
func sequenceError(s op.Status, o op.Op) resp.Error {
	var format string
	switch o := o.(type) {
	case *op.SeqNext:
		if s == op.Exhausted && o.Count > 1 {
			format = "ERR sequence '%s' has fewer than " + Itoa(int64(o.Count)) + " values left"
		}
	case *op.SeqAlter:
		format = seqAlterFormats[s]
	}
	if format == "" {
		return ""
	}
	return resp.Error(fmt.Sprintf(format, QuoteArg(o.Target().Key, 128)))
}

var seqAlterFormats = map[op.Status]string{
	op.BadSettings:    "ERR MIN of sequence '%s' would be above its MAX; see SEQGET",
	op.WrongDirection: "ERR the STEP would reverse sequence '%s' and repeat values; keep the sign of its STEP",
	op.OutOfBounds: "ERR MIN and MAX would exclude the last value of sequence '%s', or its next value if it has issued none; " +
		"see SEQGET, and move it with SEQSET first",
}
