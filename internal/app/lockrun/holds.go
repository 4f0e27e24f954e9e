package lockrun

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// holdsVariable lists the holds of all surrounding holders as DB:TOKEN:NAME, with escaped names, separated by spaces.
const holdsVariable = "KAHUNA_LOCK_HOLDS"

// Hold is a lock that a surrounding `kahuna lock` has acquired.
type Hold struct {
	DB    int
	Token int64
	Name  string
}

func (h Hold) encode() string { return fmt.Sprintf("%d:%d:%s", h.DB, h.Token, url.PathEscape(h.Name)) }

// Surrounding returns the holds under which a process runs, the outermost first. If only KAHUNA_LOCK_NAME and
// KAHUNA_LOCK_TOKEN were passed on to the process, their locks are taken to be in db.
func Surrounding(getenv func(string) string, db int) (holds []Hold, err error) {
	if getenv(holdsVariable) == "" {
		return pairHolds(getenv("KAHUNA_LOCK_NAME"), getenv("KAHUNA_LOCK_TOKEN"), db)
	}
	for entry := range strings.FieldsSeq(getenv(holdsVariable)) {
		var h Hold
		if _, err = fmt.Sscanf(entry, "%d:%d:%s", &h.DB, &h.Token, &h.Name); err == nil {
			h.Name, err = url.PathUnescape(h.Name)
		}
		if err != nil || h.Token < 1 {
			return nil, fmt.Errorf("%s has the invalid entry %q", holdsVariable, entry)
		}
		holds = append(holds, h)
	}
	return holds, nil
}

// pairHolds returns the holds for lists of names and tokens. Only a single name may contain spaces.
func pairHolds(nameList, tokenList string, db int) (holds []Hold, err error) {
	names, tokens := []string{nameList}, strings.Fields(tokenList)
	if len(tokens) > 1 {
		names = strings.Split(nameList, " ")
	}
	for i, text := range tokens {
		token, err := strconv.ParseInt(text, 10, 64)
		if err != nil || token < 1 || len(names) != len(tokens) || names[i] == "" {
			return nil, fmt.Errorf("KAHUNA_LOCK_TOKEN is %q, which is not one token for each name in KAHUNA_LOCK_NAME, %q", tokenList, nameList)
		}
		holds = append(holds, Hold{db, token, names[i]})
	}
	return holds, nil
}
