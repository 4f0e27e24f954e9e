package kvfile

import "fmt"

// parseExport reads the rest of an export of Kahuna, up to its end mark.
func (p *parser) parseExport(header *object) error {
	version, _ := header.take(headerMember)
	if version.text != plainVersion && version.text != rowsVersion {
		return fmt.Errorf("line %d: the export has format %.20q, and this release reads formats 1 and 2; correct the line, or use a newer kahuna", header.line, version.text)
	}
	if err := header.finish(); err != nil {
		return err
	}
	for {
		o, err := p.readObject(nil)
		if err != nil {
			return err
		}
		if _, isEnd := o.take(endMember); isEnd {
			p.file.Incomplete = o.takeNumber(missingMember) != 0
			return o.finish()
		}
		if o.has(headerMember) {
			return fmt.Errorf("line %d: another export begins, so the one before it is cut off; export again", o.line)
		}
		r := takeRecord(o)
		if err := o.finish(); err != nil {
			return err
		}
		if err := p.file.add(r); err != nil {
			return err
		}
	}
}

func takeRecord(o *object) Record {
	r := Record{Line: o.line, Type: String, Key: takeBytes(o, "key")}
	o.key = r.Key
	if o.has("type") {
		r.Type = Type(o.takeString("type"))
	}
	l, known := layouts[r.Type]
	if !known {
		o.failf("the type %.50q is not string, hash, list, set, zset, stream or sequence", r.Type)
	}
	if r.Type.IsRow() {
		r.Element = takeRow(o, r.Type)
	}
	if l.name != "" {
		r.Name = takeBytes(o, l.name)
	}
	if r.Type == SortedSet {
		r.Value = takeScore(o)
	} else if l.value != "" {
		r.Value = takeBytes(o, l.value)
	}
	if o.has("expires") && r.Type != Sequence {
		r.ExpireAt = takeExpiry(o)
	}
	return r
}

// takeBytes takes a member, or its form in base64.
func takeBytes(o *object, name string) string {
	if !o.has(name) && o.has(name+base64Suffix) {
		return o.takeBase64(name + base64Suffix)
	}
	return o.takeString(name)
}

// takeScore accepts a string or a number.
func takeScore(o *object) string {
	m, _ := o.take("score")
	score, ok := NormalScore(m.text)
	if !ok {
		o.failf(`"score" must be a number, but is %.50q`, m.text)
	}
	return score
}

func takeExpiry(o *object) int64 {
	text := o.takeString("expires")
	at, ok := parseExpiry(text)
	if !ok {
		o.failf(`"expires" must be a time such as 2030-01-02T15:04:05Z, but is %.50q`, text)
	}
	return at
}
