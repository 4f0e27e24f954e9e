package commands

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"kahuna/internal/op"
)

// parser walks over the arguments of one command. The first error sticks; what the methods return after it means nothing.
type parser struct {
	h    *Handler
	row  *Command
	args [][]byte // what is still to be read, the command's name left out
	err  string
}

func (p *parser) fail(text string) {
	if p.err == "" {
		p.err = text
	}
}

func (p *parser) more() bool { return len(p.args) > 0 && p.err == "" }

// next takes an argument; none left is a syntax error.
func (p *parser) next() []byte {
	if len(p.args) == 0 {
		p.fail(errSyntax)
		return nil
	}
	a := p.args[0]
	p.args = p.args[1:]
	return a
}

// is takes the next argument if it is the given word, in any case.
func (p *parser) is(word string) bool {
	if len(p.args) == 0 || !equalFold(p.args[0], word) {
		return false
	}
	p.args = p.args[1:]
	return true
}

// end says that no argument may be left.
func (p *parser) end() {
	if p.more() {
		p.fail(errSyntax)
	}
}

// name takes a key, or the name of a lock, a sequence, or an owner.
func (p *parser) name() []byte {
	a := p.next()
	p.checkName(a)
	return a
}

func (p *parser) checkName(a []byte) {
	switch {
	case len(a) == 0:
		p.fail(errNameEmpty)
	case len(a) > p.h.limits.NameBytes:
		p.fail("ERR " + tooLarge("name", p.h.limits.NameBytes))
	}
}

// pattern takes a glob for names. It is no longer than those may be: the time to match grows with the product of the lengths.
func (p *parser) pattern() []byte {
	a := p.next()
	if len(a) > p.h.limits.NameBytes {
		p.fail("ERR " + tooLarge("pattern", p.h.limits.NameBytes))
	}
	return a
}

// namePattern takes a glob for an op.Scan. To that an empty one means all names; to Redis it means none, for no name is empty.
func (p *parser) namePattern() []byte {
	if a := p.pattern(); len(a) > 0 {
		return a
	}
	return []byte("[]")
}

func (p *parser) value() []byte {
	a := p.next()
	if len(a) > p.h.limits.ValueBytes {
		p.fail("ERR " + tooLarge("value", p.h.limits.ValueBytes))
	}
	return a
}

func (p *parser) int() int64 { return p.toInt(p.next()) }

func (p *parser) toInt(a []byte) int64 {
	v, ok := parseInt(a)
	if !ok {
		p.fail(errNotInteger)
	}
	return v
}

// positive takes an integer from 1 to limit.
func (p *parser) positive(limit int64) int64 {
	v := p.int()
	switch {
	case v < 1:
		p.fail(errNotPositive)
	case v > limit:
		p.fail(fmt.Sprintf("ERR value is out of range, must be between 1 and %d", limit))
	}
	return v
}

// Units of an expiry, in milliseconds.
const (
	milli  = 1
	second = 1000
)

// expiry makes an expiry of an argument as SET does: it must be positive, and the time it stands for must not overflow.
func (p *parser) expiry(mode op.ExpiryMode, unit int64, a []byte) op.Expiry {
	v := p.toInt(a)
	if v <= 0 {
		p.failExpire()
	}
	return p.expiryAny(mode, unit, v)
}

// expiryAny allows a time in the past, as EXPIRE does.
func (p *parser) expiryAny(mode op.ExpiryMode, unit, v int64) op.Expiry {
	if v > math.MaxInt64/unit || v < math.MinInt64/unit {
		p.failExpire()
		return op.Expiry{}
	}
	v *= unit
	if mode == op.ExpiryIn && v > math.MaxInt64-p.h.now().UnixMilli() {
		p.failExpire()
	}
	return op.Expiry{Mode: mode, Milli: v}
}

func (p *parser) failExpire() {
	p.fail("ERR invalid expire time in '" + p.row.fullName() + "' command")
}

// expiryOption is the option of a command that says when its key expires. Its argument is judged when the syntax is known to be right, for
// Redis reports a wrong syntax before a wrong number.
type expiryOption struct {
	given bool
	mode  op.ExpiryMode
	unit  int64 // 0: it has no argument
	arg   []byte
}

// expiryOption takes EX, PX, EXAT or PXAT with its argument, or a word that stands for a mode without one, and says whether it was one.
// The same one may come again, and the last counts.
func (p *parser) expiryOption(o *expiryOption, word string, mode op.ExpiryMode) bool {
	before := *o
	switch {
	case p.is("EX"):
		*o = expiryOption{true, op.ExpiryIn, second, p.next()}
	case p.is("PX"):
		*o = expiryOption{true, op.ExpiryIn, milli, p.next()}
	case p.is("EXAT"):
		*o = expiryOption{true, op.ExpiryAt, second, p.next()}
	case p.is("PXAT"):
		*o = expiryOption{true, op.ExpiryAt, milli, p.next()}
	case p.is(word):
		*o = expiryOption{given: true, mode: mode}
	default:
		return false
	}
	if before.given && (before.mode != o.mode || before.unit != o.unit) {
		p.fail(errSyntax)
	}
	return true
}

// chosen is the expiry that an option stands for.
func (p *parser) chosen(o expiryOption) op.Expiry {
	if o.unit == 0 || p.err != "" {
		return op.Expiry{Mode: o.mode}
	}
	return p.expiry(o.mode, o.unit, o.arg)
}

// ttl takes the length of a lease in milliseconds.
func (p *parser) ttl() int64 {
	ttl := p.expiry(op.ExpiryIn, milli, p.next()).Milli
	if most := p.h.limits.LockTTLMilli; ttl > most {
		p.fail("ERR lease too long (limit " + strconv.FormatInt(most, 10) + " milliseconds)")
	}
	return ttl
}

// asof is a time in the past as a client gives it.
type asof struct {
	set       bool
	beforeNow int64        // milliseconds before now, when it was negative
	at        op.Timestamp // else this
}

// unixMilliBelow is where an ASOF stops being Unix time in milliseconds (until the year 2527) and is a timestamp.
const unixMilliBelow = 1 << 44

// asof takes the argument of ASOF.
func (p *parser) asof() asof {
	v := p.int()
	switch {
	case v < 0:
		return asof{set: true, beforeNow: v}
	case v < unixMilliBelow:
		return asof{set: true, at: max(op.FromUnixMilli(v), 1)}
	}
	return asof{set: true, at: op.Timestamp(v)}
}

// arity is the error for a number of arguments that the row's arity could not rule out.
func (p *parser) arity() { p.fail(wrongArity(p.row.fullName())) }

// words are the arguments that are left.
func (p *parser) words() [][]byte {
	a := p.args
	p.args = nil
	return a
}

// names takes all arguments that are left as names.
func (p *parser) names() [][]byte {
	all := p.words()
	for _, a := range all {
		p.checkName(a)
	}
	return all
}

// equalFold compares with an upper case word of ASCII letters, digits and dashes.
func equalFold(a []byte, word string) bool {
	if len(a) != len(word) {
		return false
	}
	for i, c := range a {
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		if c != word[i] {
			return false
		}
	}
	return true
}

func lower(a []byte) string { return string(bytes.ToLower(a)) }

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

// parseInt reads an integer as strictly as Redis's string2ll: no plus sign, no spaces, no leading zeros.
func parseInt(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	digits, negative := b, false
	if b[0] == '-' {
		digits, negative = b[1:], true
	}
	if len(digits) == 0 || digits[0] == '0' && (len(digits) > 1 || negative) {
		return 0, false
	}
	var v uint64
	for _, c := range digits {
		if c < '0' || c > '9' || v > math.MaxUint64/10 {
			return 0, false
		}
		d := uint64(c - '0')
		if v *= 10; v > math.MaxUint64-d {
			return 0, false
		}
		v += d
	}
	switch {
	case negative && v <= 1<<63:
		return -int64(v), true
	case !negative && v <= math.MaxInt64:
		return int64(v), true
	}
	return 0, false
}

// parseFloat reads a number as strtold does for INCRBYFLOAT: no spaces, no NaN.
func parseFloat(b []byte) (float64, bool) {
	if len(b) == 0 || len(b) > 255 {
		return 0, false
	}
	for _, c := range b {
		if c == '_' {
			return 0, false
		}
	}
	f, err := strconv.ParseFloat(string(b), 64)
	if err != nil && !math.IsInf(f, 0) || math.IsNaN(f) {
		return 0, false
	}
	return f, err == nil
}

// parseCursor reads the cursor of the SCAN family.
func parseCursor(b []byte) (uint64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	v, err := strconv.ParseUint(string(b), 10, 63)
	return v, err == nil && b[0] != '+'
}

// anyName takes a bound, which may be empty.
func (p *parser) anyName() []byte {
	a := p.next()
	if len(a) > 0 {
		p.checkName(a)
	}
	return a
}

// waitMilli takes the argument of WAIT, where 0 is not to wait, or of BLOCK.
func (p *parser) waitMilli() int64 {
	wait := p.int()
	if wait < 0 {
		p.fail(errTimeoutMinus)
	}
	if most := p.h.limits.LockWaitMilli; wait > most {
		p.fail("ERR wait too long (limit " + itoa(most) + " milliseconds)")
	}
	return max(wait, 0)
}
