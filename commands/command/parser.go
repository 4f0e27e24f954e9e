package command

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"kahuna/internal/op"
)

// Parser consumes the arguments of one command. It keeps the first error; values returned after an
// error are meaningless.
type Parser struct {
	*Client
	Row  *Row
	Args [][]byte // the arguments not yet consumed
	DB   op.DB    // the selected database
	Err  string
	// EmptyName is set if lookup has returned the empty name.
	EmptyName bool
}

func (p *Parser) Fail(text string) {
	if p.Err == "" {
		p.Err = text
	}
}

// Require fails, and returns false, unless the cluster is at version v. feature names the command
// or option in the error.
func (p *Parser) Require(v op.ClusterVersion, feature string) bool {
	err := p.Backend.ClusterVersion().Require(v, feature)
	if err != nil {
		p.Fail(ErrorText(err))
	}
	return err == nil
}

func (p *Parser) More() bool { return len(p.Args) > 0 && p.Err == "" }

// Next consumes an argument. A missing one is a syntax error.
func (p *Parser) Next() []byte {
	if len(p.Args) == 0 {
		p.Fail(ErrSyntax)
		return nil
	}
	a := p.Args[0]
	p.Args = p.Args[1:]
	return a
}

// Is consumes the next argument if it equals word, ignoring case.
func (p *Parser) Is(word string) bool {
	if len(p.Args) == 0 || !EqualFold(p.Args[0], word) {
		return false
	}
	p.Args = p.Args[1:]
	return true
}

// End fails if any argument remains.
func (p *Parser) End() {
	if p.More() {
		p.Fail(ErrSyntax)
	}
}

// Name consumes an owner, or the name of a key, lock or sequence that the command may create.
func (p *Parser) Name() []byte {
	a := p.Next()
	p.CheckName(a)
	return a
}

// Lookup consumes a name that the command cannot create, a prefix or a range bound. It may be
// empty; see emptyname.go.
func (p *Parser) Lookup() []byte {
	a := p.Next()
	if len(a) > 0 {
		p.CheckName(a)
	} else {
		p.EmptyName = true
	}
	return a
}

// Lookups consumes all remaining arguments as Lookup does.
func (p *Parser) Lookups() [][]byte { return p.SomeLookups(int64(len(p.Args))) }

// SomeLookups consumes n names. n must not exceed the number of remaining arguments.
func (p *Parser) SomeLookups(n int64) [][]byte {
	names := p.Args[:n]
	for range n {
		p.Lookup()
	}
	return names
}

// Qualify returns the stored form of a name that is not at one of the row's key positions. The
// empty name stays empty.
func (p *Parser) Qualify(name []byte) []byte {
	if len(name) == 0 {
		return name
	}
	return p.DB.Qualify(name)
}

func (p *Parser) CheckName(a []byte) {
	switch {
	case len(a) == 0:
		p.Fail(errNameEmpty)
	case len(op.ClientName(a)) > p.Limits.NameBytes:
		p.Fail("ERR " + TooLarge("name", p.Limits.NameBytes))
	}
}

// Pattern consumes a glob pattern. It has the same size limit as a name, because matching time
// grows with the product of the lengths.
func (p *Parser) Pattern() []byte { return p.Bounded("pattern", p.Limits.NameBytes) }

// NamePattern consumes a pattern for op.Scan. An empty pattern matches every key in op.Scan but
// none in Redis, so it becomes one that matches nothing.
func (p *Parser) NamePattern() []byte {
	if a := p.Pattern(); len(a) > 0 {
		return a
	}
	return []byte("[]")
}

func (p *Parser) Value() []byte { return p.Bounded("value", p.Limits.ValueBytes) }

// Bounded consumes an argument of at most limitBytes. what names it in the error.
func (p *Parser) Bounded(what string, limitBytes int) []byte {
	a := p.Next()
	if len(a) > limitBytes {
		p.Fail("ERR " + TooLarge(what, limitBytes))
	}
	return a
}

func (p *Parser) Int() int64 { return p.ToInt(p.Next()) }

func (p *Parser) ToInt(a []byte) int64 {
	v, ok := ParseInt(a)
	if !ok {
		p.Fail(ErrNotInteger)
	}
	return v
}

// Between consumes an integer from least to most. For any other integer it fails with text and returns
// the nearest bound.
func (p *Parser) Between(least, most int64, text string) int64 {
	v := p.Int()
	if v < least || v > most {
		p.Fail(text)
	}
	return min(max(v, least), most)
}

// Positive consumes an integer from 1 to limit.
func (p *Parser) Positive(limit int64) int64 {
	v := p.Int()
	switch {
	case v < 1:
		p.Fail(ErrNotPositive)
	case v > limit:
		p.Fail(fmt.Sprintf("ERR value is out of range, must be between 1 and %d", limit))
	}
	return v
}

// Units of an expiry, in milliseconds.
const (
	Milli  = 1
	Second = 1000
)

// Expiry converts an argument as SET does: it must be positive and must not overflow.
func (p *Parser) Expiry(mode op.ExpiryMode, unit int64, a []byte) op.Expiry {
	v := p.ToInt(a)
	if v <= 0 {
		p.failExpire()
	}
	return p.ExpiryAny(mode, unit, v)
}

// ExpiryAny also accepts a time in the past, as EXPIRE does.
func (p *Parser) ExpiryAny(mode op.ExpiryMode, unit, v int64) op.Expiry {
	if v > math.MaxInt64/unit || v < math.MinInt64/unit {
		p.failExpire()
		return op.Expiry{}
	}
	v *= unit
	if mode == op.ExpiryIn && v > math.MaxInt64-p.Now().UnixMilli() {
		p.failExpire()
	}
	if mode == op.ExpiryAt {
		p.refuseEarlyExpiry(v)
	}
	return op.Expiry{Mode: mode, Milli: v}
}

func (p *Parser) failExpire() {
	p.Fail("ERR invalid expire time in '" + p.Row.FullName() + "' command")
}

// ExpiryOption is the expiry option of a command. Its argument is validated last, because Redis
// reports a syntax error before an invalid number.
type ExpiryOption struct {
	Given bool
	mode  op.ExpiryMode
	unit  int64 // 0 if the option has no argument
	arg   []byte
}

// ExpiryOption consumes EX, PX, EXAT or PXAT with its argument, or word, which selects mode. It
// reports whether it consumed anything. If the same option is repeated, the last one applies.
func (p *Parser) ExpiryOption(o *ExpiryOption, word string, mode op.ExpiryMode) bool {
	before := *o
	switch {
	case p.Is("EX"):
		*o = ExpiryOption{true, op.ExpiryIn, Second, p.Next()}
	case p.Is("PX"):
		*o = ExpiryOption{true, op.ExpiryIn, Milli, p.Next()}
	case p.Is("EXAT"):
		*o = ExpiryOption{true, op.ExpiryAt, Second, p.Next()}
	case p.Is("PXAT"):
		*o = ExpiryOption{true, op.ExpiryAt, Milli, p.Next()}
	case p.Is(word):
		*o = ExpiryOption{Given: true, mode: mode}
	default:
		return false
	}
	if before.Given && (before.mode != o.mode || before.unit != o.unit) {
		p.Fail(ErrSyntax)
	}
	return true
}

// ResolveExpiry validates o and returns its expiry.
func (p *Parser) ResolveExpiry(o ExpiryOption) op.Expiry {
	if o.unit == 0 || p.Err != "" {
		return op.Expiry{Mode: o.mode}
	}
	return p.Expiry(o.mode, o.unit, o.arg)
}

// TTL consumes the TTL of a lock or lease, in milliseconds.
func (p *Parser) TTL() int64 {
	ttl := p.Expiry(op.ExpiryIn, Milli, p.Next()).Milli
	if most := p.Limits.LockTTLMilli; ttl > most {
		p.Fail("ERR lease too long (limit " + strconv.FormatInt(most, 10) + " milliseconds)")
	}
	return ttl
}

// FailArity reports a wrong argument count that the row's arity cannot express.
func (p *Parser) FailArity() { p.Fail(wrongArity(p.Row.FullName())) }

// FailSubcommand is FailArity for the subcommands for which Redis has another error.
func (p *Parser) FailSubcommand() {
	p.Fail("ERR unknown subcommand or wrong number of arguments for '" + strings.ToUpper(p.Row.Name) +
		"'. Try " + strings.ToUpper(p.Row.Parent) + " HELP.")
}

// Words consumes all remaining arguments.
func (p *Parser) Words() [][]byte {
	a := p.Args
	p.Args = nil
	return a
}

// EqualFold reports whether a equals word, ignoring ASCII case. word must be in upper case.
func EqualFold(a []byte, word string) bool {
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

func Lower(a []byte) string { return string(bytes.ToLower(a)) }

func Itoa(n int64) string { return strconv.FormatInt(n, 10) }

// ParseInt parses an integer as strictly as Redis: no plus sign, spaces or leading zeros.
func ParseInt(b []byte) (int64, bool) {
	digits := bytes.TrimPrefix(b, []byte("-"))
	if len(digits) == 0 || len(b) > 20 || digits[0] == '+' || digits[0] == '0' && len(b) > 1 {
		return 0, false
	}
	v, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil {
		return 0, false
	}
	return v, true
}

// ParseFloat parses a number as INCRBYFLOAT does: no spaces and no NaN.
func ParseFloat(b []byte) (float64, bool) {
	if len(b) == 0 || len(b) > 255 || bytes.Contains(b, []byte("_")) {
		return 0, false
	}
	f, err := strconv.ParseFloat(string(b), 64)
	if err != nil && !math.IsInf(f, 0) || math.IsNaN(f) {
		return 0, false
	}
	return f, err == nil
}

// WaitMilli consumes the argument of WAIT or BLOCK.
func (p *Parser) WaitMilli() int64 {
	wait := p.Between(0, math.MaxInt64, ErrTimeoutMinus)
	if most := p.Limits.LockWaitMilli; wait > most {
		p.Fail("ERR wait too long (limit " + Itoa(most) + " milliseconds)")
	}
	return wait
}

// QualifyKeys returns a command line with stored names at its key positions. A script gets its keys
// as the client wrote them.
func (p *Parser) QualifyKeys(args [][]byte) [][]byte {
	if !p.Row.HasKeys || p.DB == 0 && !slices.ContainsFunc(args, op.Tagged) || p.Row.Group == "scripting" {
		return args
	}
	stored := slices.Clone(args)
	for _, i := range p.Row.KeyIndexes(args) {
		stored[i] = p.Qualify(args[i])
	}
	return stored
}

// Prefix consumes a prefix of names, and returns the one that selects them in the database.
func (p *Parser) Prefix() []byte { return p.DB.Qualify(p.Lookup()) }

// Database consumes the number of a database.
func (p *Parser) Database() op.DB { return op.DB(p.Between(0, op.Databases-1, ErrDBIndex)) }

// Elements consumes all remaining arguments as values.
func (p *Parser) Elements() [][]byte {
	all := p.Args
	for len(p.Args) > 0 {
		p.Value()
	}
	return all
}

// AtLeast consumes an integer, and fails with text if it is malformed or below least.
func (p *Parser) AtLeast(least int64, text string) int64 {
	n, ok := ParseInt(p.Next())
	if !ok || n < least {
		p.Fail(text)
	}
	return n
}

// SignedCount consumes an integer that can be negated.
func (p *Parser) SignedCount() int64 { return p.Between(-math.MaxInt64, math.MaxInt64, errCountMin) }

// ToTimeout converts a timeout in milliseconds, with the errors of Redis.
func (p *Parser) ToTimeout(a []byte) int64 {
	millis, ok := ParseInt(a)
	switch {
	case !ok:
		p.Fail("ERR timeout is not an integer or out of range")
	case millis < 0:
		p.Fail(ErrTimeoutMinus)
	}
	return millis
}

// Either consumes one of two words and reports whether it was the first.
func (p *Parser) Either(first, second string) bool {
	is := p.Is(first)
	if !is && !p.Is(second) {
		p.Fail(ErrSyntax)
	}
	return is
}

// ToUnsigned converts the argument of IFREV or IFTS.
func ToUnsigned(p *Parser, a []byte) uint64 {
	v := p.ToInt(a)
	if v < 0 {
		p.Fail(ErrNotInteger)
	}
	return uint64(v)
}

// Count returns the operation that counts the keys of the database in a range.
func (p *Parser) Count(from, to op.Position) *op.CountDatabase {
	return &op.CountDatabase{Space: op.SpaceKey, From: from, To: to, DB: p.DB}
}
