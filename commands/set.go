package commands

import "kahuna/internal/op"

// setDialect is what SET and KSET do not share.
type setDialect struct {
	get    bool // SET: GET, IFNE
	revs   bool // KSET: IFREV, NOREV
	answer replyFunc
}

// setOptions collects the options of SET and KSET into an op.Set.
type setOptions struct {
	set       *op.Set
	cond      bool
	expiry    expiryOption
	laterRev  []byte
	answerOld bool
}

func parseSet(p *parser) request { return p.set(setDialect{get: true, answer: replyOKOrNil}) }

func parseKSet(p *parser) request { return p.set(setDialect{revs: true, answer: replyRevOrNil}) }

func (p *parser) set(d setDialect) request {
	o := setOptions{set: &op.Set{Key: p.name(), Value: p.value()}}
	for p.more() {
		if !p.setCondition(&o, d) && !p.expiryOption(&o.expiry, "KEEPTTL", op.ExpiryKeep) && !p.setFlag(&o, d) {
			p.fail(errSyntax)
		}
	}
	if o.laterRev != nil {
		o.set.Cond = op.IfRev
		rev := p.toInt(o.laterRev)
		if rev < 0 {
			p.fail(errNotInteger)
		}
		o.set.CondRev = uint64(rev)
	}
	if o.expiry.given {
		o.set.Expiry = p.chosen(o.expiry)
	}
	if o.answerOld {
		o.set.WantOld = true
		return one(o.set, replyValue) // whether or not it was set
	}
	return one(o.set, d.answer)
}

func (p *parser) setCondition(o *setOptions, d setDialect) bool {
	cond := op.Always
	switch {
	case p.is("NX"):
		cond = op.IfNone
	case p.is("XX"):
		cond = op.IfAny
	case p.is("IFEQ"):
		cond, o.set.CondValue = op.IfEqual, p.value()
	case d.get && p.is("IFNE"):
		cond, o.set.CondValue = op.IfOther, p.value()
	case d.revs && p.is("IFREV"):
		cond, o.laterRev = op.IfRev, p.next()
	default:
		return false
	}
	if o.cond && o.set.Cond != cond {
		p.fail(errSyntax)
	}
	o.cond, o.set.Cond = true, cond
	return true
}

func (p *parser) setFlag(o *setOptions, d setDialect) bool {
	switch {
	case d.get && p.is("GET"):
		o.answerOld = true
	case d.revs && p.is("NOREV"):
		o.set.NoRev = true
	default:
		return false
	}
	return true
}
