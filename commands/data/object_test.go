package data

import "testing"

func TestShortValueReadOmitsALongString(t *testing.T) {
	if got := readShortValue([]byte("k"), 1).StringBytesMax; got != embeddedBytes {
		t.Errorf("the limit is %d, want %d", got, embeddedBytes)
	}
}
