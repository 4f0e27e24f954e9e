package growth

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/tests/bench/resp"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

const (
	replyTimeout = 5 * time.Minute
	pipelineSize = 100
	batchSize    = 500 // elements of one command
)

// Each value begins with a tag, by which a job tells the present from the past.
const (
	oldTag = "old:"
	newTag = "new:"
)

// uuid returns the i-th of a fixed series of random names.
func uuid(i int) string {
	r := rand.NewPCG(uint64(i), 1)
	s := fmt.Sprintf("%016x%016x", r.Uint64(), r.Uint64())
	return s[:8] + "-" + s[8:12] + "-" + s[12:16] + "-" + s[16:20] + "-" + s[20:]
}

// text returns a tag followed by random letters, with the given total length.
func text(tag string, length int) string {
	b := append(make([]byte, 0, length), tag...)
	for len(b) < length {
		b = append(b, 'a'+byte(rand.IntN(26)))
	}
	return string(b)
}

// expand splits a command line into words and replaces its placeholders: $i is i, $id is uuid(i), $old and $new are
// values with those tags, $score is a random number, $run numbers the job's runs from 1, and $size is the size. Other
// names are looked up in e.marks.
func (e *Env) expand(line string, i int) []string {
	words := strings.Fields(line)
	for n, word := range words {
		words[n] = os.Expand(word, func(name string) string {
			switch name {
			case "i":
				return strconv.Itoa(i)
			case "id":
				return uuid(i)
			case "old", "new":
				return text(name+":", workload.ValueBytes)
			case "run":
				return strconv.Itoa(e.runs)
			case "size":
				return strconv.Itoa(e.Size)
			case "score":
				return strconv.Itoa(rand.IntN(1e9))
			}
			return e.marks[name]
		})
	}
	return words
}

// dial opens a connection that ends with the job or with e.ctx.
func (e *Env) dial(addr string) *resp.Conn {
	c, err := resp.Dial(addr)
	if err != nil {
		e.ok(err)
		return nil
	}
	context.AfterFunc(e.ctx, func() { _ = c.Close() })
	e.closers = append(e.closers, c)
	return c
}

// send writes commands to a connection at once.
func (e *Env) send(c *resp.Conn, commands ...[]string) {
	if e.err != nil {
		return
	}
	for _, args := range commands {
		c.AppendStrings(args...)
	}
	e.ok(c.SetDeadline(time.Now().Add(replyTimeout)))
	e.ok(c.Flush())
}

func (e *Env) receive(c *resp.Conn) resp.Value {
	if e.err != nil {
		return resp.Value{}
	}
	v, err := c.ReadValue()
	if !e.ok(err) {
		return resp.Value{}
	}
	return v
}

func (e *Env) call(args ...string) resp.Value {
	e.send(e.conn, args)
	return e.receive(e.conn)
}

// do runs the commands that semicolons separate, one after the other, and returns the last reply. Their $i selects
// a random one of the elements that every data set has.
func (e *Env) do(lines string) (last resp.Value) {
	i := rand.IntN(tenth(e.Size))
	for line := range strings.SplitSeq(lines, ";") {
		last = e.call(e.expand(line, i)...)
	}
	return last
}

// pipeline runs a command for $i from 0 to n-1, and returns the number of replies with a positive figure.
func (e *Env) pipeline(line string, n int) (positive int) {
	for done := 0; done < n && e.err == nil; done += pipelineSize {
		commands := make([][]string, min(pipelineSize, n-done))
		for i := range commands {
			commands[i] = e.expand(line, done+i)
		}
		e.send(e.conn, commands...)
		for range commands {
			if figure(e.receive(e.conn)) > 0 {
				positive++
			}
		}
	}
	return positive
}

// batches runs a command with the arguments of batchSize elements at a time, for $i from 0 to n-1. It returns the sum
// of the replies' figures.
func (e *Env) batches(command, element string, n int) (sum int) {
	for first := 0; first < n && e.err == nil; first += batchSize {
		args := e.expand(command, 0)
		for i := first; i < min(n, first+batchSize); i++ {
			args = append(args, e.expand(element, i)...)
		}
		sum += figure(e.call(args...))
	}
	return sum
}

// figure returns the value of an integer, the length of a string or an array, and 0 for nil.
func figure(v resp.Value) int {
	if v.Kind == resp.Integer {
		n, _ := strconv.Atoi(v.Text) // Package resp has parsed it before.
		return n
	}
	return len(v.Text) + len(v.Items)
}

// reply returns a step that runs commands. Its figure is that of the last reply, or of the item at a path in it.
func reply(lines string, path ...int) step {
	return func(e *Env) int { return figure(e.do(lines).At(path...)) }
}

// field is like reply for an entry of a map.
func field(lines, name string) step {
	return func(e *Env) int { return figure(e.do(lines).Field(name)) }
}

// matches returns a step whose figure is the number of strings in the last reply that begin with a prefix.
func matches(lines, prefix string) step {
	return func(e *Env) int { return countPrefix(e.do(lines), prefix) }
}

func countPrefix(v resp.Value, prefix string) (n int) {
	if strings.HasPrefix(v.Text, prefix) {
		n++
	}
	for _, item := range v.Items {
		n += countPrefix(item, prefix)
	}
	return n
}

// positive returns a step whose figure is 1 if that of s is positive, for results that have no fixed size.
func positive(s step) step {
	return func(e *Env) int { return max(0, min(1, s(e))) }
}

// iterate returns a step that follows the cursor of a command like SCAN, and counts the distinct names.
func iterate(line string) step {
	return func(e *Env) int {
		names := map[string]bool{}
		for cursor := "0"; e.err == nil; {
			page := e.do(strings.Replace(line, "$cursor", cursor, 1))
			for _, name := range page.At(1).Items {
				names[name.Text] = true
			}
			if cursor = page.At(0).Text; cursor == "0" || cursor == "" {
				break
			}
		}
		return len(names)
	}
}

// listing returns a step that reads all pages of KPREFIX, and counts the values with a tag.
func listing(arguments, tag string) step {
	return func(e *Env) (n int) {
		first := e.expand("KPREFIX "+arguments+" LIMIT 1000", 0)
		for args := first; ; {
			page := e.call(args...)
			n += countPrefix(page.At(1), tag)
			if page.At(0).Text == "" {
				return n
			}
			args = append(slices.Clone(first), "AFTER", page.At(0).Text)
		}
	}
}

// catchUp returns a step that reads the changes since $past, and counts the values with a tag.
func catchUp(options, tag string) step {
	return func(e *Env) (n int) {
		for since := e.marks["past"]; ; {
			page := e.do("KCHANGES k/ SINCE " + since + " COUNT 1000 " + options)
			if len(page.At(1).Items) == 0 {
				return n
			}
			n += countPrefix(page.At(1), tag)
			since = page.At(0).Text
		}
	}
}

// openCrowd opens one connection for each SizeMin of the size.
func (e *Env) openCrowd() {
	for len(e.crowd) < crowd(e.Size) && e.err == nil {
		c := e.dial(e.Listen[0])
		e.send(c, []string{"PING"})
		e.receive(c)
		e.crowd = append(e.crowd, c)
	}
}

// wake sends the commands of wait on each connection of the crowd, and then calls release. It returns the number of
// connections whose last reply has a positive figure at the path.
func (e *Env) wake(wait []string, release func(), path ...int) (woken int) {
	for i, c := range e.crowd {
		for _, line := range wait {
			e.send(c, e.expand(line, i))
		}
	}
	release()
	for _, c := range e.crowd {
		var last resp.Value
		for range max(1, len(wait)) {
			last = e.receive(c)
		}
		if figure(last.At(path...)) > 0 {
			woken++
		}
	}
	return woken
}

// put writes n keys with random names under a prefix. Their values have the tag.
func (e *Env) put(prefix, tag string, n int) {
	if e.System == system.Etcd {
		e.etcdPut(prefix, tag, n)
		return
	}
	e.batches("MSET", prefix+"$id $"+strings.TrimSuffix(tag, ":"), n)
}

// mark makes a placeholder stand for the present timestamp, or for the present revision of etcd.
func (e *Env) mark(name string) {
	switch e.System {
	case system.Etcd:
		e.marks[name] = strconv.FormatInt(e.etcdRevision(), 10)
	case system.Kahuna, system.Baseline:
		e.marks[name] = e.do("TIMESTAMP").Text
	}
}
