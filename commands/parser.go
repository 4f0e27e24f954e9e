package commands

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"kahuna/internal/op"
)

// parser consumes the arguments of one command. It keeps the first error; values returned after an
// error are meaningless.
type parser struct {
	h    *Handler
	s    *Session // nil in the parsers of direct commands
	row  *Command
	args [][]byte // the arguments not yet consumed
	db   op.DB    // the selected database
	err  string
	// emptyName is set if lookup has returned the empty name.
	emptyName bool
}

func (p *parser) fail(text string) {
	if p.err == "" {
		p.err = text
	}
}

// require fails, and returns false, unless the cluster is at version v. feature names the command
// or option in the error.
func (p *parser) require(v op.ClusterVersion, feature string) bool {
	err := p.h.backend.ClusterVersion().Require(v, feature)
	if err != nil {
		p.fail(errorText(err))
	}
	return err == nil
}

func (p *parser) more() bool { return len(p.args) > 0 && p.err == "" }

// next consumes an argument. A missing one is a syntax error.
func (p *parser) next() []byte {
	if len(p.args) == 0 {
		p.fail(errSyntax)
		return nil
	}
	a := p.args[0]
	p.args = p.args[1:]
	return a
}

// is consumes the next argument if it equals word, ignoring case.
func (p *parser) is(word string) bool {
	if len(p.args) == 0 || !equalFold(p.args[0], word) {
		return false
	}
	p.args = p.args[1:]
	return true
}

// end fails if any argument remains.
func (p *parser) end() {
	if p.more() {
		p.fail(errSyntax)
	}
}

// name consumes an owner, or the name of a key, lock or sequence that the command may create.
func (p *parser) name() []byte {
	a := p.next()
	p.checkName(a)
	return a
}

// lookup consumes a name that the command cannot create, a prefix or a range bound. It may be
// empty; see emptyname.go.
func (p *parser) lookup() []byte {
	a := p.next()
	if len(a) > 0 {
		p.checkName(a)
	} else {
		p.emptyName = true
	}
	return a
}

// lookups consumes all remaining arguments as lookup does.
func (p *parser) lookups() [][]byte {
	all := p.args
	for len(p.args) > 0 {
		p.lookup()
	}
	return all
}

// qualify returns the stored form of a name that is not at one of the row's key positions. The
// empty name stays empty.
func (p *parser) qualify(name []byte) []byte {
	if len(name) == 0 {
		return name
	}
	return p.db.Qualify(name)
}

func (p *parser) checkName(a []byte) {
	switch {
	case len(a) == 0:
		p.fail(errNameEmpty)
	case len(op.ClientName(a)) > p.h.limits.NameBytes:
		p.fail("ERR " + tooLarge("name", p.h.limits.NameBytes))
	}
}

// pattern consumes a glob pattern. It has the same size limit as a name, because matching time
// grows with the product of the lengths.
func (p *parser) pattern() []byte {
	a := p.next()
	if len(a) > p.h.limits.NameBytes {
		p.fail("ERR " + tooLarge("pattern", p.h.limits.NameBytes))
	}
	return a
}

// namePattern consumes a pattern for op.Scan. An empty pattern matches every key in op.Scan but
// none in Redis, so it becomes one that matches nothing.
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

// positive consumes an integer from 1 to limit.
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

// expiry converts an argument as SET does: it must be positive and must not overflow.
func (p *parser) expiry(mode op.ExpiryMode, unit int64, a []byte) op.Expiry {
	v := p.toInt(a)
	if v <= 0 {
		p.failExpire()
	}
	return p.expiryAny(mode, unit, v)
}

// expiryAny also accepts a time in the past, as EXPIRE does.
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

// expiryOption is the expiry option of a command. Its argument is validated last, because Redis
// reports a syntax error before an invalid number.
type expiryOption struct {
	given bool
	mode  op.ExpiryMode
	unit  int64 // 0 if the option has no argument
	arg   []byte
}

// expiryOption consumes EX, PX, EXAT or PXAT with its argument, or word, which selects mode. It
// reports whether it consumed anything. If the same option is repeated, the last one applies.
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

// resolveExpiry validates o and returns its expiry.
func (p *parser) resolveExpiry(o expiryOption) op.Expiry {
	if o.unit == 0 || p.err != "" {
		return op.Expiry{Mode: o.mode}
	}
	return p.expiry(o.mode, o.unit, o.arg)
}

// ttl consumes a lease duration in milliseconds.
func (p *parser) ttl() int64 {
	ttl := p.expiry(op.ExpiryIn, milli, p.next()).Milli
	if most := p.h.limits.LockTTLMilli; ttl > most {
		p.fail("ERR lease too long (limit " + strconv.FormatInt(most, 10) + " milliseconds)")
	}
	return ttl
}

// failArity reports a wrong argument count that the row's arity cannot express.
func (p *parser) failArity() { p.fail(wrongArity(p.row.fullName())) }

// words consumes all remaining arguments.
func (p *parser) words() [][]byte {
	a := p.args
	p.args = nil
	return a
}

// equalFold reports whether a equals word, ignoring ASCII case. word must be in upper case.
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

// parseInt parses an integer as strictly as Redis: no plus sign, spaces or leading zeros.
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

// parseFloat parses a number as INCRBYFLOAT does: no spaces and no NaN.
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

func parseCursor(b []byte) (uint64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	v, err := strconv.ParseUint(string(b), 10, 63)
	return v, err == nil && b[0] != '+'
}

// waitMilli consumes the argument of WAIT or BLOCK.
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
