package kvfile

import (
	"strconv"
	"strings"
	"time"
)

// The export format is stored data, so every later release must read what this one writes. A change that
// the present reader would refuse needs a new version.
const (
	plainVersion = "1"
	// rowsVersion adds streams and sequences.
	rowsVersion = "2"
)

// The members of the first and the last object of an export.
const (
	headerMember = "kahuna-export"
	endMember    = "kahuna-export-end"
	// missingMember counts the keys that an export should have, and lacks.
	missingMember = "missing"
)

// base64Suffix ends the name of a member whose bytes are not UTF-8.
const base64Suffix = "-base64"

// layout has the names of the members that hold an Element. A name is empty if the type lacks that part.
type layout struct{ name, value string }

var layouts = map[Type]layout{
	String:    {value: "value"},
	Hash:      {name: "field", value: "value"},
	List:      {value: "value"},
	Set:       {name: "member"},
	SortedSet: {name: "member", value: "score"},
	Stream:    {},
	Sequence:  {},
}

// lastDateMilli is the end of the year 9999. RFC 3339 cannot express a later time.
const lastDateMilli = 253402300799999

func formatExpiry(unixMilli int64) string {
	if unixMilli > lastDateMilli {
		return strconv.FormatInt(unixMilli, 10)
	}
	return time.UnixMilli(unixMilli).UTC().Format("2006-01-02T15:04:05.000Z")
}

func parseExpiry(text string) (unixMilli int64, ok bool) {
	for _, form := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
		if at, err := time.Parse(form, strings.Replace(text, " ", "T", 1)); err == nil {
			return max(at.UnixMilli(), 1), true // 0 would mean never.
		}
	}
	unixMilli, err := strconv.ParseInt(text, 10, 64)
	return unixMilli, err == nil && unixMilli > lastDateMilli
}
