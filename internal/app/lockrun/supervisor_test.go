package lockrun

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/app/lockrun/proctree"
)

// recorder is a job that records each action and its time in seconds.
type recorder struct {
	began         time.Time
	exited, ended chan struct{}
	finish        func() // closes ended
	code          int    // the command's status
	sparing       bool
	stepsEnded    atomic.Bool
	events        chan event
	actions       []string

	samples, frequentSamples, lateObservations int
	orphansWaited                              time.Duration // the last argument of TerminateOrphans
}

func (r *recorder) note(what string) {
	r.actions = append(r.actions, fmt.Sprintf("%s@%g", what, time.Since(r.began).Seconds()))
}

func (r *recorder) Signal(s syscall.Signal)           { r.note("command:" + s.String()) }
func (r *recorder) Forward(s syscall.Signal, _ bool)  { r.note(s.String()) }
func (r *recorder) TerminateBackground()              { r.note("background") }
func (r *recorder) Exited() <-chan struct{}           { return r.exited }
func (r *recorder) Ended() <-chan struct{}            { return r.ended }
func (r *recorder) Signaled() bool                    { return r.code > 128 }
func (r *recorder) Status() int                       { return r.code }
func (r *recorder) Leftovers() []string               { r.note("notice"); return nil }
func (r *recorder) TerminateOrphans(d time.Duration)  { r.orphansWaited = d }
func (r *recorder) TerminateOtherGroups()             { r.note("other-groups") }
func (r *recorder) Cancel(req proctree.CancelRequest) { r.note(req.Signal.String()) }
func (r *recorder) ObserveLate()                      { r.lateObservations++ }
func (r *recorder) SpareDaemons()                     { r.sparing = true }
func (r *recorder) KillLeftovers()                    { r.note("kill-leftovers"); r.finish() }
func (r *recorder) Kill()                             { r.note("kill"); r.finish() }

func (r *recorder) RemainingDaemons() []string {
	if r.sparing && r.stepsEnded.Load() {
		return []string{"daemon (7)"}
	}
	return nil
}

func (r *recorder) TerminateAll(forwarded bool) {
	if forwarded {
		r.note("other-groups")
	} else {
		r.note("terminated")
	}
}

// send acts as the holder.
func (r *recorder) send(message any) {
	if message.(report).Kind == reportExited {
		r.events <- event{Kind: eventForwarded}
	}
}

// play makes the steps of a script happen. Each has the form WHAT@SECONDS.
func (r *recorder) play(script string, ttl time.Duration) {
	signals := map[string]syscall.Signal{"hup": syscall.SIGHUP, "int": syscall.SIGINT, "quit": syscall.SIGQUIT, "term": syscall.SIGTERM, "usr1": syscall.SIGUSR1, "cont": syscall.SIGCONT, "outer": proctree.OuterLoss}
	for step := range strings.FieldsSeq(script) {
		what, at, _ := strings.Cut(step, "@")
		after, _ := time.ParseDuration(at + "s")
		time.Sleep(time.Until(r.began.Add(after)))
		switch what {
		case "renew":
			r.events <- event{Kind: eventRenewed, Expiry: instantOf(time.Now().Add(ttl))}
		case "suspend":
			r.events <- event{Kind: eventRenewed, Expiry: instantOf(time.Now().Add(-time.Hour))}
		case "lose":
			r.events <- event{Kind: eventLost, Reason: "broken"}
		case "steps-end":
			r.stepsEnded.Store(true)
		case "exit", "fail", "crash", "pipe":
			r.code = map[string]int{"fail": 1, "crash": 137, "pipe": 141}[what]
			close(r.exited)
		case "end":
			r.finish()
		case "holder-dies":
			close(r.events)
		default:
			r.events <- event{Kind: eventSignal, Signal: signals[what]}
		}
	}
}

// supervised returns a supervisor with the default TTL and grace period, for a test in virtual time.
func supervised(t *testing.T, onLost OnLost) (*supervisor, *recorder) {
	r := &recorder{began: time.Now(), exited: make(chan struct{}), ended: make(chan struct{}), events: make(chan event, 10)}
	r.finish = sync.OnceFunc(func() { close(r.ended) })
	shared := monotonic
	t.Cleanup(func() { monotonic = shared })
	monotonic = func() instant { return instant(time.Since(r.began)) }
	spec := jobSpec{Noun: "lock", TTL: TTLDefault, Grace: GraceDefault, OnLost: onLost, Expiry: instant(TTLDefault)}
	return newSupervisor(spec, r, r.send), r
}

func TestSupervisor(t *testing.T) {
	for name, x := range map[string]struct {
		onLost       OnLost
		script, want string
	}{
		"no renewal":               {Term, "", "terminated@24 kill@29 lost@29"},
		"no renewal, job obeys":    {Term, "end@25", "terminated@24 lost@25"},
		"no renewal, kill":         {Kill, "", "kill@29 lost@29"},
		"no renewal, continue":     {Continue, "end@99", "lost@99"},
		"renewals within 14 s":     {Term, "renew@23.9 renew@47 end@70", "done@70"},
		"late renewal":             {Term, "renew@24.1", "terminated@24 kill@29 lost@29"},
		"loss":                     {Term, "lose@2", "terminated@2 kill@7 lost@7"},
		"loss, kill":               {Kill, "lose@2", "kill@2 lost@2"},
		"loss, continue":           {Continue, "lose@2 exit@60", "lost@60"},
		"grace outlasts the shell": {Term, "lose@2 crash@3", "terminated@2 kill@7 lost@7"},
		"suspend":                  {Term, "suspend@2", "kill@2 lost@2"},
		"suspend during the grace": {Term, "lose@1 suspend@2", "terminated@1 kill@2 lost@2"},
		"normal exit":              {Term, "usr1@1 cont@1 exit@2", "command:user defined signal 1@1 command:continued@1 done@2"},
		"cancelled":                {Term, "hup@1 exit@2 end@6.9", "hangup@1 notice@2.5 notice@3 done@6.9"},
		"long cleanup":             {Term, "term@1 crash@2 renew@20 end@40", "terminated@1 notice@3 done@40"},
		"interrupted":              {Term, "int@1 crash@2 end@2.9", "interrupt@1 background@2 done@2.9"},
		"quit":                     {Term, "quit@1 crash@2 end@2.9", "quit@1 background@2 done@2.9"},
		"exit long after a signal": {Term, "term@1 renew@20 renew@40 renew@60 fail@80 end@80.5", "terminated@1 done@80.5"},
		"command alone killed":     {Term, "crash@2 end@2.9", "terminated@2 done@2.9"},
		"loss during a cleanup":    {Term, "term@1 lose@6", "terminated@1 other-groups@6 kill@11 lost@11"},
		"loss long after a signal": {Term, "term@1 lose@7", "terminated@1 terminated@7 kill@12 lost@12"},
		"signal during the grace":  {Term, "lose@1 term@2", "terminated@1 kill@6 lost@6"},
		"repeated signal":          {Term, "term@1 term@1.2 term@1.25 end@2", "terminated@1 terminated@1.25 done@2"},
		"repeated reload":          {Term, "hup@1 hup@1.125 end@2", "hangup@1 hangup@1.125 done@2"},
		"hangup obeyed":            {Term, "hup@1 fail@2 end@6.9", "hangup@1 notice@3 done@6.9"},
		"hangup ignored":           {Term, "hup@1 fail@2 end@7.1", "hangup@1 notice@3 terminated@7 done@7.1"},
		"hangup during the wait":   {Term, "term@1 fail@2 hup@4 end@10", "terminated@1 notice@3 hangup@4 terminated@9 done@10"},
		"SIGTERM after a hangup":   {Term, "hup@1 fail@2 term@4 end@10", "hangup@1 notice@3 other-groups@4 terminated@4 done@10"},
		"reload":                   {Term, "hup@1 steps-end@2 exit@20", "hangup@1 done@20"},
		"daemon detaches in time":  {Term, "int@1 exit@2 steps-end@2.49", "interrupt@1 done@2.5"},
		"daemon detaches too late": {Term, "int@1 exit@2 end@2.51", "interrupt@1 notice@2.5 background@2.5 done@2.51"},
		"failure spares no daemon": {Term, "steps-end@0 term@1 fail@2 end@2.5", "terminated@1 done@2.5"},
		"closed output":            {Term, "steps-end@0 pipe@2", "done@2"},
		"closed output, steps":     {Term, "pipe@2 end@2.75", "notice@2.5 terminated@2.5 done@2.75"},
		"cancelled, closed output": {Term, "steps-end@0 term@1 pipe@2 end@2.5", "terminated@1 done@2.5"},
		"loss spares no daemon":    {Term, "term@1 exit@2 lose@2.25 steps-end@3", "terminated@1 other-groups@2.25 kill@7.25 lost@7.25"},
		"Ctrl-C in a shutdown":     {Term, "int@1 int@9 end@10", "interrupt@1 interrupt@9 done@10"},
		"copy of Ctrl-C":           {Term, "int@1 fail@1.125 int@1.2 end@2", "interrupt@1 background@1.125 done@2"},
		"late copy of SIGINT":      {Term, "crash@1 int@1.125 end@1.5", "terminated@1 interrupt@1.125 done@1.5"},
		"second Ctrl-C":            {Term, "int@1 fail@1.125 int@1.25", "interrupt@1 background@1.125 notice@1.25 kill-leftovers@1.25 done@1.25"},
		"second SIGTERM":           {Term, "term@1 fail@1.125 term@1.2 term@1.25 end@2", "terminated@1 other-groups@1.25 terminated@1.25 done@2"},
		"outer loss":               {Term, "steps-end@0 outer@1 outer@1.5 term@1.5 exit@2 term@2.5 end@2.75", "other-groups@1 terminated@1.5 terminated@2.5 done@2.75"},
		"holder dies":              {Term, "holder-dies@2", "kill@2 done@2"},
		"holder dies, continue":    {Continue, "holder-dies@2", "done@2"},
	} {
		if got := supervise(t, x.onLost, false, x.script); got != x.want {
			t.Errorf("%s: %s; want %s", name, got, x.want)
		}
	}
}

// supervise plays a script in virtual time, and returns the supervisor's actions.
func supervise(t *testing.T, onLost OnLost, terminal bool, script string) (actions string) {
	synctest.Test(t, func(t *testing.T) {
		w, r := supervised(t, onLost)
		w.spec.Terminal = terminal
		var playing sync.WaitGroup
		defer playing.Wait()
		playing.Go(func() { r.play(script, w.spec.TTL) })
		w.watch(r.events, nil)
		r.note(map[bool]string{true: "done", false: "lost"}[w.lost == ""])
		actions = strings.Join(slices.Compact(r.actions), " ")
	})
	return actions
}

// A SIGHUP that may ask for a reload reaches the command's steps only if they outlive the command.
func TestSupervisorReload(t *testing.T) {
	for script, want := range map[string]string{
		"hup@1 steps-end@1.5 exit@2":   "command:hangup@1 done@2",
		"hup@1 exit@2 end@2.75":        "command:hangup@1 notice@2.5 hangup@2.5 done@2.75",
		"hup@1 fail@2 end@2.25":        "command:hangup@1 hangup@2 done@2.25",
		"term@0 hup@1 exit@2 end@2.25": "terminated@0 command:hangup@1 done@2.25",
	} {
		if got := supervise(t, Term, true, script); got != want {
			t.Errorf("%s: %s; want %s", script, got, want)
		}
	}
}

// A command that was stopped for longer than its lease is killed, not continued.
func TestSupervisorResume(t *testing.T) {
	for stopped, want := range map[time.Duration]string{5 * time.Second: "command:continued@5", 40 * time.Second: "kill@40"} {
		synctest.Test(t, func(t *testing.T) {
			w, r := supervised(t, Term)
			time.Sleep(stopped)
			if w.resume(); !slices.Equal(r.actions, []string{want}) {
				t.Errorf("after %v: %v, want %s", stopped, r.actions, want)
			}
		})
	}
}

func (r *recorder) SampleSessions(frequent bool) {
	r.samples++
	if frequent {
		r.frequentSamples++
	}
}

func TestSessionsAreSampledFrequentlyOnlyOnATerminal(t *testing.T) {
	for terminal, want := range map[bool][2]int{true: {40, 40}, false: {21, 0}} {
		synctest.Test(t, func(t *testing.T) {
			w, r := supervised(t, Term)
			w.spec.Terminal = terminal
			go r.play("end@10.1", w.spec.TTL)
			w.watch(r.events, nil)
			if got := [2]int{r.samples, r.frequentSamples}; got != want {
				t.Errorf("terminal %t: the samples and frequent samples in 10 s are %v, want %v", terminal, got, want)
			}
			if got := w.sampleInterval(time.Hour); got > 2500*time.Millisecond {
				t.Errorf("terminal %t: the interval after an hour is %v", terminal, got)
			}
		})
	}
}

// A signal that reaches the guardian too may have gone to every process, and ended the leader of a step's session.
func TestOwnSignalIsObservedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, r := supervised(t, Term)
		w.pass(event{Signal: syscall.SIGTERM})
		if r.lateObservations != 0 {
			t.Errorf("%d observations after a signal to the holder, want 0", r.lateObservations)
		}
		w.passOwn(syscall.SIGTERM)
		if r.lateObservations != 1 {
			t.Errorf("%d observations after a signal to the guardian, want 1", r.lateObservations)
		}
	})
}

// The delays of orphans count from the command's exit, or from 0.5 s later if it has succeeded.
func TestStartOfOrphanDelays(t *testing.T) {
	for status, want := range map[int]time.Duration{1: 10 * time.Second, 0: 9500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			w, r := supervised(t, Term)
			w.pass(event{Signal: syscall.SIGTERM})
			time.Sleep(3 * time.Second)
			r.code = status
			w.commandExited()
			time.Sleep(10 * time.Second)
			w.pollLeftovers()
			if r.orphansWaited != want {
				t.Errorf("status %d: the orphans have waited for %v, want %v", status, r.orphansWaited, want)
			}
		})
	}
}

func TestListed(t *testing.T) {
	for count, want := range map[int]string{0: "", 2: ": sh (7), sh (7)", namesMax + 3: ": " + strings.Repeat("sh (7), ", namesMax) + "and 3 more"} {
		if got := listed(slices.Repeat([]string{"sh (7)"}, count)); got != want {
			t.Errorf("%d processes: %q, want %q", count, got, want)
		}
	}
}
