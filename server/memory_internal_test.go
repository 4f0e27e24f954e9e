package server

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestScannerRefusesOnlyTheCommandWithoutMemory(t *testing.T) {
	const size = 200 << 10
	large := fmt.Sprintf("*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", size, strings.Repeat("x", size))
	input := bytes.NewBufferString("PING\r\n" + large + large + "PING\r\n")
	refusals := []string{"TRYAGAIN full"}
	g := scanner{admit: func(_ int, first bool) (ok bool, refusal string) {
		if first && len(refusals) > 0 {
			refusal, refusals = refusals[0], nil
		}
		return first, refusal
	}}
	limits := Limits{}.withDefaults(1 << 20)
	var got []string
	for err := error(nil); err != io.EOF; {
		g.scan(&limits)
		cmds := new(batch).take(&g)
		g.release()
		for _, c := range cmds {
			got = append(got, fmt.Sprint(len(bytes.Join(c.Args, nil)), c.Refused))
		}
		if len(cmds) > 0 {
			g.shrinkToFit()
		} else {
			_, _, err = g.fill(input)
		}
	}
	if want := []string{"4", "0TRYAGAIN full", fmt.Sprint(size + 4), "4"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}
