package command

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func TestWriteDoesNotAllocate(t *testing.T) {
	var w resp.Writer
	name, at := []byte("k"), op.Timestamp(1000)
	allocations := testing.AllocsPerRun(10, func() {
		w.Reset()
		Write(&w, Map{{"a", Array{name, at, OrNil(at, false), true, -1}}})
	})
	const want = "*2\r\n$1\r\na\r\n*5\r\n$1\r\nk\r\n:1000\r\n$-1\r\n:1\r\n:-1\r\n"
	if got := string(w.Bytes()); got != want || allocations > 0 {
		t.Errorf("got %q with %v allocations", got, allocations)
	}
}
