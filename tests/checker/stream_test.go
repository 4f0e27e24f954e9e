package checker

import (
	"testing"

	"kahuna/tests/checker/history"
)

func TestStream(t *testing.T) {
	a, b, c, d := Entry{"9-0", "a"}, Entry{"9-1", "b"}, Entry{"10-0", "c"}, Entry{"11-0", "d"}
	// a is done, b was claimed, c is pending, d is new, and e may never have been added.
	valid := func() StreamHistory {
		return StreamHistory{
			Adds: []StreamAdd{{a, ms(0), ms(1)}, {b, ms(2), ms(3)}, {c, ms(4), ms(5)}, {d, ms(6), ms(7)}, {Entry{"", "e"}, ms(8), history.Never}},
			Deliveries: []Delivery{
				{[]Entry{a, b}, true, ms(10), ms(11)}, {[]Entry{c}, true, ms(12), ms(13)}, {[]Entry{b}, false, ms(20), ms(21)},
			},
			Acks:    []StreamAck{{a.ID, true, ms(15)}},
			Entries: []Entry{a, b, c, d}, Pending: []string{b.ID, c.ID}, LastDelivered: c.ID,
		}
	}
	type h = StreamHistory
	for name, test := range map[string]struct {
		change func(*h)
		want   string
	}{
		"valid":            {func(*h) {}, ""},
		"unknown addition": {func(s *h) { s.Entries = append(s.Entries, Entry{"12-0", "e"}) }, ""},
		"unknown read":     {func(s *h) { s.Deliveries[1].Entries, s.UnknownReads = nil, 1 }, ""},
		"unknown XACK":     {func(s *h) { s.Acks[0] = StreamAck{a.ID, false, history.Never} }, ""},
		"second XACK":      {func(s *h) { s.Acks = append(s.Acks, StreamAck{a.ID, false, ms(30)}) }, ""},
		"claim beside XACK": {func(s *h) {
			s.Deliveries = append(s.Deliveries, Delivery{[]Entry{a}, false, ms(14), ms(16)})
		}, ""},

		"lost":               {func(s *h) { s.Entries = s.Entries[:3] }, "is lost"},
		"another ID":         {func(s *h) { s.Entries[3].ID = "12-0" }, "is lost"},
		"added twice":        {func(s *h) { s.Entries = append(s.Entries, Entry{"12-0", "d"}) }, "added twice"},
		"invented":           {func(s *h) { s.Entries = append(s.Entries, Entry{"12-0", "f"}) }, "never submitted"},
		"ID repeats":         {func(s *h) { s.Entries = append(s.Entries, Entry{d.ID, "e"}) }, "do not rise"},
		"ID goes back":       {func(s *h) { s.Adds[0].Call, s.Adds[0].Return = ms(4), ms(5) }, "9-0 was added after 9-1"},
		"dirty read":         {func(s *h) { s.Deliveries[2].Entries[0].Payload = "e" }, "not in the stream"},
		"position goes back": {func(s *h) { s.LastDelivered = b.ID }, "back at 9-1"},
		"new twice":          {func(s *h) { s.Deliveries[2].New = true }, "as new twice"},
		"gap in a read": {func(s *h) {
			s.Deliveries[0].Entries[1], s.Deliveries[1].Entries[0] = c, b
		}, "10-0 directly after 9-0"},
		"reads out of order": {func(s *h) { s.Deliveries[1].Call, s.Deliveries[1].Return = ms(8), ms(9) }, "delivered after 10-0"},
		"skipped":            {func(s *h) { s.Deliveries[1].Entries = nil }, "skipped 1 entries"},
		"after its XACK":     {func(s *h) { s.Deliveries[2].Entries[0] = a }, "after its XACK at"},
		"removed twice":      {func(s *h) { s.Acks = append(s.Acks, s.Acks[0]) }, "1 twice"},
		"XACK lost":          {func(s *h) { s.Pending = append(s.Pending, a.ID) }, "pending after its XACK"},
		"pending entry lost": {func(s *h) { s.Pending = s.Pending[:1] }, "no XACK removed it"},
		"lost before XACK":   {func(s *h) { s.Acks[0].Removed = false }, "no XACK removed it"},
	} {
		t.Run(name, func(t *testing.T) {
			s := valid()
			test.change(&s)
			expect(t, Stream(s), test.want)
		})
	}
}
