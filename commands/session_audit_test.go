package commands

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"kahuna/commands/command"
	"kahuna/internal/base/codec"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/audit"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
	"kahuna/txn/coord"
)

// retrying discards the first attempt of every transaction, as after a conflict.
type retrying struct{ *fake }

func (b retrying) Transact(ctx context.Context, job *coord.Job) (coord.Outcome, error) {
	_, _ = b.fake.transact(ctx, job.Watches, func(tx command.Doer) error {
		_ = job.Run(tx)
		return resp.Error("CONFLICT")
	})
	return b.fake.Transact(ctx, job)
}

func TestAuditLog(t *testing.T) {
	longtest.SkipIfShort(t)
	var out logtest.Buffer
	r := newFixture(command.Limits{})
	r.options.Audit, r.options.Backend = audit.New(zerolog.New(&out)), retrying{r.fake}
	defer r.options.Audit.Flush()
	r.Handler = NewHandler(r.options)
	r.docs.add(r.Handler)
	c := r.client(1, 2)
	for _, step := range [][2]string{
		{"SET k v; GET k; SEQCREATE s; CONFIG GET port; NODE LIST", ""},
		{"FLUSHALL; LOCKBREAK l", "default FLUSHALL ok; default LOCKBREAK l ok"},
		{"ACL SETUSER ann on >hunter2 ~* +@all -lockbreak", "default ACL SETUSER ann on >(redacted) ~* +@all -lockbreak ok"},
		{"ACL SETUSER ann >my hunter2", "default ACL SETUSER ann ERR"},
		{"AUTH ann hunter3; HELLO 2 AUTH bob hunter2; AUTH ann hunter2", "ann AUTH WRONGPASS; bob HELLO WRONGPASS"},
		{"CONFIG SET slowlog-max-len 5 RequirePass hunter2", "ann CONFIG SET slowlog-max-len 5 RequirePass (redacted) ok"},
		{"LOCKBREAK l", "ann LOCKBREAK NOPERM"},
		{"MULTI; SEQSET s 5; EXEC; MULTI; SEQSET s 6; DISCARD", "ann SEQSET s 5 ok"},
		{`EVAL "redis.call('seqset','s',7)" 0`, "ann SEQSET s 7 ok"},
		{`EVAL "redis.call('seqset','s',8) while true do end" 0`, "ann SEQSET s 8 rolled back"},
		{"BEGIN; SEQDEL s; ROLLBACK; BEGIN; SEQDEL s; COMMIT", "ann SEQDEL s rolled back; ann SEQDEL s ok"},
		{`SEQDEL "a\nb"`, `ann SEQDEL "a\nb" ok`},
		{"NODE DRAIN n1", "ann NODE DRAIN n1 ok"},
	} {
		out.Reset()
		for line := range strings.SplitSeq(step[0], "; ") {
			c.do(t, line)
		}
		var got []string
		for line := range strings.Lines(out.String()) {
			var e struct{ User, Client, Command, Outcome string }
			if err := json.Unmarshal([]byte(line), &e); err != nil || e.Client != c.s.Conn.Remote || strings.Contains(line, "hunter") {
				t.Errorf("%s: logged %s (%v)", step[0], line, err)
			}
			got = append(got, fmt.Sprint(e.User, " ", e.Command, " ", e.Outcome))
		}
		if strings.Join(got, "; ") != step[1] {
			t.Errorf("%s:\n got %q\nwant %q", step[0], got, step[1])
		}
	}
}

// The audit log wraps the request of a parser, which a direct command does not have.
func TestAuditedCommandsHaveParsers(t *testing.T) {
	command.NewTable(Rows()).Each(func(row *command.Row) {
		if row.Audit != nil && (row.Parse == nil || row.Has("blocking")) {
			t.Errorf("%s cannot be audited", row.FullName())
		}
	})
}

// sharingRetry ends the first attempt of a function with an error, and then lets an Executor run it if it can.
type sharingRetry struct{ *fake }

func (b sharingRetry) Transact(ctx context.Context, job *coord.Job) (coord.Outcome, error) {
	_, _ = b.fake.transact(ctx, nil, func(tx command.Doer) error {
		_ = job.Run(tx)
		return coord.ErrConflict
	})
	if job.Encode() != nil {
		return coord.Outcome{Done: true, Reply: codec.AppendBytes(nil, "+SHARED\r\n")}, nil
	}
	return b.fake.Transact(ctx, job)
}

// An attempt on this node has no part in a transaction that an Executor commits afterwards.
func TestAttemptBeforeASharedCommit(t *testing.T) {
	var out logtest.Buffer
	r := newFixture(command.Limits{})
	r.options.Audit, r.options.Backend = audit.New(zerolog.New(&out)), sharingRetry{r.fake}
	defer r.options.Audit.Flush()
	r.Handler = NewHandler(r.options)
	c := r.client(1, 2)
	c.do(t, "SEQCREATE s")
	if got := c.do(t, `EVAL "redis.call('seqset','s',7)" 0`); got != "+SHARED\r\n" || out.String() != "" {
		t.Errorf("the reply is %q, and the audit log has %s", got, out.String())
	}
	killed := &coord.Job{Run: func(coord.Doer) error { return script.ErrKilled }, Encode: func() []byte { return []byte("script") }}
	if _, err := c.s.txn.transact(t.Context(), killed); !errors.Is(err, script.ErrKilled) {
		t.Errorf("a script that was killed ends with %v", err)
	}
}
