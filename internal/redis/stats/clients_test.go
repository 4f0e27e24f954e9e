package stats

import (
	"fmt"
	"testing"
	"time"
)

func TestClientsWithoutANameOfTheirOwnCountForTheirHost(t *testing.T) {
	var c Clients
	now, one := time.Now(), ClientUsage{Commands: 1}
	c.Add("", "10.0.0.1", one, now)
	for i := range 2 * clientNamesMax {
		c.Add(fmt.Sprint("job", i), "10.0.0.2", one, now)
	}
	c.Add("job0", "10.0.0.2", one, now)
	got, _ := c.Recent(now)
	if len(got) != clientNamesMax+1 || got["10.0.0.1"] != one || got["job0"].Commands != 2 || got["10.0.0.2"].Commands != clientNamesMax+1 {
		t.Errorf("got %d names; the hosts have %+v and %+v", len(got), got["10.0.0.1"], got["10.0.0.2"])
	}
}
