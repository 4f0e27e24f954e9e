package resp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func stream(s string) *bufio.Reader { return bufio.NewReaderSize(strings.NewReader(s), 16) }

func TestReadReply(t *testing.T) {
	long := strings.Repeat("x", 100)
	for input, want := range map[string]string{
		"+" + long + "\r\n":                 `+"` + long + `"`,
		":-1\r\n":                           "-1",
		"$-1\r\n":                           "(nil)",
		"*-1\r\n":                           "(nil)",
		"$0\r\n\r\n":                        `$""`,
		"*0\r\n":                            "[]",
		"$4\r\na\r\nb\r\n":                  `$"a\r\nb"`,
		"%1\r\n+k\r\n~2\r\n#t\r\n,-inf\r\n": `[+"k" [#"t" ,"-inf"]]`,
		">2\r\n_\r\n=5\r\ntxt:a\r\n":        `[(nil) ="txt:a"]`,
	} {
		if r, err := ReadReply(stream(input + "+next\r\n")); err != nil || r.String() != want {
			t.Errorf("ReadReply(%q) = %v, %v; want %s", input, r, err, want)
		}
	}
}

func TestReadReplyRejectsMalformedInput(t *testing.T) {
	for _, input := range []string{
		"\n", "\r\n", "+a\n", "+a\rb\r\n", "?\r\n", "_x\r\n", "#y\r\n", ",x\r\n", ":\r\n", "$-2\r\n", "%-1\r\n",
		"$1\r\nabc", "$99999999999\r\n", "*2000000\r\n", strings.Repeat("*1\r\n", 20), strings.Repeat("+", 70_000),
	} {
		if _, err := ReadReply(stream(input)); !errors.Is(err, ErrMalformed) {
			t.Errorf("ReadReply(%.40q) returned %v, want ErrMalformed", input, err)
		}
	}
}

func TestDecoderDoesNotAllocate(t *testing.T) {
	input := []byte("*2\r\n:-1234567\r\n$2\r\nab\r\n$5\r\nab")
	allocs := testing.AllocsPerRun(10, func() {
		d := NewDecoder(input)
		array, _ := d.Next()
		number, _ := d.Next()
		bulk, _ := d.Next()
		_, err := d.Next()
		if array.Int != 2 || number.Int != -1234567 || string(bulk.Text) != "ab" || err != io.ErrUnexpectedEOF {
			t.Fatal("wrong tokens")
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations, want 0", allocs)
	}
}

func TestElements(t *testing.T) {
	want := []string{":1\r\n", "%1\r\n$4\r\na\r\nb\r\n*2\r\n_\r\n-ERR no\r\n", "*-1\r\n", "$0\r\n\r\n"}
	array := "*4\r\n" + strings.Join(want, "")
	if got, err := Elements([]byte(array)); err != nil || fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		t.Errorf("got %q, %v", got, err)
	}
	for _, bad := range []string{"", ":1\r\n:1\r\n", array[:len(array)-1]} {
		if got, err := Elements([]byte(bad)); err == nil {
			t.Errorf("%q has the elements %q", bad, got)
		}
	}
}
