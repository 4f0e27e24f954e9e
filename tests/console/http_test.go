package console

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// visitor is an HTTP client with cookies.
type visitor struct {
	*node
	client *http.Client
	origin string // the scheme and address of the console
}

func (n *node) visit() *visitor {
	jar, _ := cookiejar.New(nil)
	return &visitor{n, &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}, "http://" + n.Admin}
}

// send makes a GET request, or a POST if form is not nil. header alternates names and values.
func (v *visitor) send(path string, form url.Values, header ...string) (status int, body string) {
	v.t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequest(method, v.origin+path, strings.NewReader(form.Encode()))
	if err != nil {
		v.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for pair := range slices.Chunk(header, 2) {
		if req.Header.Set(pair[0], pair[1]); pair[0] == "Host" {
			req.Host = pair[1]
		}
	}
	response, err := v.client.Do(req)
	if err != nil {
		v.t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// expect fetches a page and checks its status and that it contains each text, or does not if the
// text begins with "!".
func (v *visitor) expect(path string, want int, texts ...string) string {
	v.t.Helper()
	status, body := v.send(path, nil)
	if status != want {
		v.t.Errorf("%s has status %d, want %d:\n%s", path, status, want, body)
	}
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(body, text) == absent {
			v.t.Errorf("%s: want %q to be absent: %v:\n%s", path, text, absent, body)
		}
	}
	return body
}

// form returns the form token of a page and the given fields.
func (v *visitor) form(path string, fields ...string) url.Values {
	v.t.Helper()
	token := regexp.MustCompile(`name="csrf" value="(\w+)"`).FindStringSubmatch(v.expect(path, 200))
	if token == nil {
		v.t.Fatalf("%s has no form token", path)
	}
	form := url.Values{"csrf": {token[1]}}
	for pair := range slices.Chunk(fields, 2) {
		form.Set(pair[0], pair[1])
	}
	return form
}

func (v *visitor) logIn(user, password string) *visitor {
	v.t.Helper()
	if status, body := v.send("/ui/login?next=/ui/sequences", v.form("/ui/login", "user", user, "password", password)); status != 200 {
		v.t.Fatalf("the login has status %d:\n%s", status, body)
	}
	return v
}

// allPages follows the links with a label and returns the matches of a pattern's group.
func (v *visitor) allPages(path, label, pattern string) (found []string) {
	v.t.Helper()
	next := regexp.MustCompile(`href="([^"#]*)[^"]*">` + label)
	for {
		body := v.expect(path, 200)
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(body, -1) {
			found = append(found, match[1])
		}
		link := next.FindStringSubmatch(body)
		if link == nil {
			return found
		}
		path = html.UnescapeString(link[1])
	}
}

func TestWithoutAPasswordOnlyLocalRequestsAreServed(t *testing.T) {
	t.Parallel()
	v := start(t, "--protected-mode=false").visit()
	v.expect("/", 200, "healthy")
	for _, header := range [][]string{{"Host", "kahuna.example"}, {"Host", "localhost.example"}, {"X-Forwarded-For", "192.0.2.1"}} {
		for _, path := range []string{"/ui/", "/ui/keys", "/ui/login", "/debug/pprof/", "/debug/pprof/cmdline"} {
			if status, body := v.send(path, nil, header...); status != 403 || strings.Contains(body, "csrf") {
				t.Errorf("%s with %q has status %d", path, header, status)
			}
		}
	}
	v.do("CONFIG", "SET", "requirepass", "secret")
	if status, body := v.send("/ui/keys", nil, "Host", "kahuna.example"); status != 200 || !strings.Contains(body, "<h1>Log in") {
		t.Errorf("with a password, a remote request has status %d:\n%s", status, body)
	}
}

func TestConsoleCanBeSwitchedOff(t *testing.T) {
	t.Parallel()
	v := start(t, "--console=false").visit()
	v.expect("/ui/", 404)
	v.expect("/livez", 200)
}

func TestLoginEndsWithTheUsersPassword(t *testing.T) {
	t.Parallel()
	n := start(t)
	n.do("CONFIG", "SET", "requirepass", "secret")
	for _, change := range [][]string{{"off"}, {"resetpass", ">other"}} {
		n.do("ACL", "SETUSER", "ops", "reset", "on", ">pw", "~*", "+@all")
		v := n.visit().logIn("ops", "pw")
		v.expect("/ui/keys", 200, "!<h1>Log in")
		n.do(append([]string{"ACL", "SETUSER", "ops"}, change...)...)
		v.expect("/ui/keys", 200, "<h1>Log in", "disabled or deleted, or its passwords changed")
		n.do("ACL", "SETUSER", "ops", "on", "resetpass", ">pw")
		v.expect("/ui/keys", 200, "<h1>Log in")
	}
	v := n.visit().logIn("", "secret")
	v.expect("/ui/login?next=//elsewhere.example/ui/", 200, "!elsewhere")
	v.send("/ui/logout", v.form("/ui/keys"))
	v.expect("/ui/keys", 200, "<h1>Log in", "!has ended")
}

// The confirmation can stay open while the owner releases the lock and acquires it again.
func TestBreakSparesALaterHoldOfTheOwner(t *testing.T) {
	t.Parallel()
	n := start(t)
	v := n.visit()
	breakLink := func() string {
		_, page := v.send("/ui/locks/lock?name=job", nil)
		return html.UnescapeString(regexp.MustCompile(`/ui/locks/break[^"]*`).FindString(page))
	}
	n.do("LOCK", "job", "worker", "600000")
	first := breakLink()
	n.do("UNLOCK", "job", "worker")
	n.do("LOCK", "job", "worker", "600000")
	if _, body := v.send(first, v.form(first)); !strings.Contains(body, "The hold had already ended") || n.do("LOCKINFO", "job").Nil() {
		t.Fatalf("%s broke the later hold:\n%s", first, body)
	}
	second := breakLink()
	if _, body := v.send(second, v.form(second)); !n.do("LOCKINFO", "job").Nil() {
		t.Errorf("%s did not break its hold:\n%s", second, body)
	}
}

func TestActionsNeedConfirmationAndPermission(t *testing.T) {
	t.Parallel()
	n := start(t, "--backup-target", t.TempDir(), "--log-format", "json")
	n.do("LOCK", "job", "worker", "600000")
	n.do("ACL", "SETUSER", "reader", "on", ">pw", "~*", "+@read")
	n.do("ACL", "SETUSER", "ops", "on", ">pw", "~*", "+@all")
	const path = "/ui/locks/break?name=job&owner=worker"
	ops, reader := n.visit().logIn("ops", "pw"), n.visit().logIn("reader", "pw")
	for what, send := range map[string]func() (int, string){
		"no token":           func() (int, string) { return ops.send(path, url.Values{}) },
		"another's token":    func() (int, string) { return ops.send(path, reader.form("/ui/keys")) },
		"another site":       func() (int, string) { return ops.send(path, ops.form(path), "Sec-Fetch-Site", "same-site") },
		"another origin":     func() (int, string) { return ops.send(path, ops.form(path), "Origin", "http://elsewhere.example") },
		"a user who may not": func() (int, string) { return reader.send(path, reader.form("/ui/keys")) },
	} {
		if status, _ := send(); status != 403 || n.do("LOCKINFO", "job").Nil() {
			t.Fatalf("a request with %s has status %d or broke the lock", what, status)
		}
	}
	if _, body := ops.send(path, ops.form(path)); !strings.Contains(body, "The lock was broken") || !n.do("LOCKINFO", "job").Nil() {
		t.Errorf("the lock was not broken:\n%s", body)
	}
	if _, body := ops.send("/ui/operations/backup", ops.form("/ui/operations/backup")); !strings.Contains(body, "The backup was started") {
		t.Errorf("the backup was not started:\n%s", body)
	}
	drain := "/ui/operations/drain?node=" + n.do("CLUSTER", "MYID").Text
	if status, body := ops.send(drain, ops.form(drain)); status != 400 || !strings.Contains(body, "cannot drain") {
		t.Errorf("draining the only node has status %d:\n%s", status, body)
	}
	n.Stop()
	for _, command := range []string{"lockbreak", "backup.now", "node.drain"} {
		audited := func(line string) bool {
			return strings.Contains(line, `"ops"`) && regexp.MustCompile("(?i)"+command).MatchString(line)
		}
		if !slices.ContainsFunc(strings.Split(n.Log(), "\n"), audited) {
			t.Errorf("the log has no audit line for %s:\n%s", command, n.Log())
		}
	}
}

func TestOnlyPermittedActionsAreOffered(t *testing.T) {
	t.Parallel()
	n := start(t, "--backup-target", t.TempDir())
	n.do("ACL", "SETUSER", "viewer", "on", ">pw", "%R~*", "+@read", "+cluster|status", "+backup|status")
	n.do("ACL", "SETUSER", "team", "on", ">pw", "%R~*", "~team:*", "+@read", "+lockbreak")
	for _, name := range []string{"job", "team:job"} {
		n.do("LOCK", name, "a", "600000", "SHARED")
		n.do("LOCK", name, "b", "600000", "SHARED")
	}
	admin, viewer, team := n.visit(), n.visit().logIn("viewer", "pw"), n.visit().logIn("team", "pw")
	admin.expect("/ui/locks/lock?name=job", 200, "Break…", "Break all…")
	admin.expect("/ui/operations", 200, "Drain…", "Start a backup…")
	viewer.expect("/ui/locks/lock?name=job", 200, "!Break")
	viewer.expect("/ui/operations", 200, "!Drain…", "!Start a backup…", ">Overview<")
	viewer.expect("/ui/operations/backup", 403, "!<button class=\"danger\"")
	team.expect("/ui/locks/lock?name=job", 200, "!Break")
	team.expect("/ui/locks/lock?name=team:job", 200, "Break…")
	team.expect("/ui/", 200, "team:job", "!>Overview<", "!>Operations<")
}

func TestConsoleStaysOutOfTheSlowLog(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	v.do("CONFIG", "SET", "slowlog-log-slower-than", "0")
	v.do("SET", "from-a-client", "v")
	v.expect("/ui/locks", 200)
	v.expect("/ui/operations", 200, "from-a-client", "!LOCKSCAN", "!CLUSTER STATUS")
}

func TestNoRouteShowsASecret(t *testing.T) {
	t.Parallel()
	const secret = "only-for-this-test"
	n := start(t, "--requirepass", secret+"-1", "--backup-encryption-key="+secret+"-2-of-sufficient-length",
		"--backup-s3-access-key", "id", "--backup-s3-secret-key", secret+"-3", "--backup-target", t.TempDir())
	n.do("AUTH", secret+"-1")
	n.do("CONFIG", "SET", "slowlog-log-slower-than", "0")
	n.do("AUTH", secret+"-1")
	n.do("ACL", "SETUSER", "other", "on", ">"+secret+"-4")
	v := n.visit().logIn("", secret+"-1")
	for _, path := range []string{"/readyz", "/metrics", "/ui/", "/ui/operations", "/ui/operations/backup", "/debug/pprof/", "/debug/pprof/cmdline",
		"/debug/pprof/goroutine?debug=2", "/debug/pprof/heap?debug=1"} {
		v.expect(path, 200, "!"+secret)
	}
}

func TestPagesShowEveryElementOnce(t *testing.T) {
	t.Parallel()
	v := start(t, "--partitions", "3").visit()
	const count = 120
	var want []string
	for i := range count {
		name := fmt.Sprintf("e%03d", i)
		want = append(want, name)
		v.do("EVAL", `local n = ARGV[1]
			redis.call('HSET', 'hash', n, 'v') redis.call('RPUSH', 'list', n) redis.call('SADD', 'set', n) redis.call('ZADD', 'zset', 1, n)
			redis.call('SET', 'flat/' .. n, 'v') redis.call('SET', 'tree/' .. n .. ':a', 'v') redis.call('SET', 'tree/' .. n .. ':b', 'v')
			redis.call('SET', 'versions', n) redis.call('SEQNEXT', n)
			redis.call('XADD', 'stream', '*', 'f', n) redis.call('XGROUP', 'CREATE', 'stream', n, '$')`, "0", name)
		v.do("LOCK", name, "owner", "600000")
	}
	const element = `>(e\d{3}):?</`
	for path, pattern := range map[string]string{
		"/ui/keys/key?name=hash": `<td class="name">(e\d{3})<`, "/ui/keys/key?name=list": `<td class="name">(e\d{3})<`,
		"/ui/keys/key?name=set": `<td class="name">(e\d{3})<`, "/ui/keys/key?name=zset": `<td class="name">(e\d{3})<`,
		"/ui/keys?prefix=flat/": element, "/ui/keys?prefix=tree/": element, "/ui/keys?q=e*:b": `>tree/(e\d{3}):b<`,
		"/ui/keys/key?name=stream": `<dd class="name">(e\d{3})<`, "/ui/locks": element, "/ui/sequences": element,
	} {
		if got := slices.Sorted(slices.Values(v.allPages(path, "Next page", pattern))); !slices.Equal(got, want) {
			t.Errorf("%s shows %q", path, got)
		}
	}
	if got := v.allPages("/ui/keys/key?name=stream", "More groups", `<th class="name">(e\d{3})<`); !slices.Equal(got, want) {
		t.Errorf("the groups are %q", got)
	}
	got := v.allPages("/ui/keys/key?name=versions", "Older versions", `class="added">(e\d{3})<`)
	if slices.Reverse(got); !slices.Equal(got, want) {
		t.Errorf("the history shows %q", got)
	}
}

func TestPageContents(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	lease := v.do("LEASE", "GRANT", "600000").Text
	v.do("KSET", "a\x00\xff\u202e", "<b>\x1b", "LEASE", lease)
	v.do("LOCK", "leader", "me", "0", "LEASE", lease)
	v.do("SEQCREATE", "short", "MIN", "1", "MAX", "4")
	v.do("SEQNEXT", "short")
	hold := v.do("SNAPSHOT", "HOLD", "600000").Parts[1].Text
	v.do("SELECT", "3")
	v.do("SET", "elsewhere", "v")

	const escaped = `a<span class="escape">\x00\xff\xe2\x80\xae</span>`
	v.expect("/ui/keys", 200, escaped, "!elsewhere")
	v.expect("/ui/keys?db=3", 200, "elsewhere", "!"+escaped)
	v.expect("/ui/keys/key?name=a%00%FF%E2%80%AE", 200, `&lt;b&gt;<span class="escape">\x1b</span>`)
	v.expect("/ui/keys/changes?since=0", 200, escaped)
	v.expect("/ui/locks/leases", 200, lease)
	v.expect("/ui/locks/lease?id="+lease, 200, escaped, "leader", "1 key · 1 lock<")
	v.expect("/ui/locks", 200, "Lease "+lease)
	v.expect("/ui/sequences", 200, "25.0%")
	v.expect("/ui/operations", 200, "asof="+hold, "No backups are scheduled", "!problem")
	v.expect("/ui/partitions", 200, "0–16383", "!Size")
	v.expect("/ui/keys?asof=-1h", 200, "had no keys")
	v.expect("/ui/keys?asof=yesterday", 400, "is not a time", `name="asof"`)
	v.expect("/ui/keys?db=16", 400, "is not a database")
	v.expect("/ui/locks/lease?id=1", 404, "has ended")
	v.expect("/ui/nothing", 404, "no such page")
}

// The page of a large value reads no whole version, so it still lists all revisions.
func TestHistoryOfLargeValues(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	v.do("HSET", "large", "f", strings.Repeat("x", 3<<20))
	for i := range 7 {
		v.do("HSET", "large", "g", fmt.Sprint(i))
	}
	v.do("HDEL", "large", "f")
	v.expect("/ui/keys/key?name=large", 200, "too large to compare", "so the whole value is shown", "created", "!Older versions")
}

func TestLargerValuesAreComparedOnRequest(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	v.do("SET", "k", "removed-line\n"+strings.Repeat("x\n", 20_000))
	v.do("SET", "k", strings.Repeat("x\n", 20_000))
	v.expect("/ui/keys/key?name=k", 200, "Compare in full", "!removed-line")
	v.expect("/ui/keys/key?name=k&large=1", 200, "!Compare in full", "removed-line")
}

func TestLeasePageCountsItsOwnNames(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	lease := v.do("LEASE", "GRANT", "600000").Text
	for i := range 150 {
		v.do("KSET", fmt.Sprint("k", i), "v", "LEASE", lease)
	}
	v.expect("/ui/locks/lease?id="+lease, 200, "0 locks on this page", "!150 keys")
}

func TestSearchOfLeasesReadsAllTheirNames(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	lease := v.do("LEASE", "GRANT", "600000").Text
	v.do("EVAL", "for i = 1000, 2100 do redis.call('KSET', 'k' .. i, 'v', 'LEASE', ARGV[1]) end", "0", lease)
	v.do("KSET", "large", strings.Repeat("x", 100<<10), "LEASE", lease)
	v.do("LOCK", "job", "worker", "0", "LEASE", lease)
	for _, q := range []string{"k1000", "k2100", "large", "worker", lease} {
		v.expect("/ui/locks/leases?q="+q, 200, "lease?id="+lease)
	}
	v.expect("/ui/locks/leases?q=k2101", 200, "No lease matches")
	v.expect("/ui/keys/key?name=large", 200, "lease?id="+lease)
}

func TestStreamPage(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	const path = "/ui/keys/key?name=events"
	v.do("XGROUP", "CREATE", "events", "<i>", "0", "MKSTREAM")
	v.expect(path, 200, "0 entries", "There are no entries")
	for _, id := range []string{"1-1", "1-2", "1767225600123-0"} {
		v.do("XADD", "events", id, "<b>", "\x1b")
	}
	v.do("XREADGROUP", "GROUP", "<i>", "worker", "COUNT", "2", "STREAMS", "events", ">")
	before := v.do("TIMESTAMP").Text
	const counts = `&lt;i&gt;</th><td data-label="Consumers" class="number">1</td><td data-label="Pending" class="number">2</td>`
	v.expect(path, 200, "3 entries", counts, `"Lag" class="number">1</td>`, "2026-01-01 00:00:00.123", "!1970-", "!<b>", "!<i>",
		`1-2 &lt;b&gt;=<span class="escape">\x1b</span>`)
	v.expect(path, 200, "A consumer group or the metadata of the stream changed", "!The value is the same")
	v.do("XDEL", "events", "1767225600123-0")
	v.expect(path, 200, "2 entries", counts, ">unknown<")
	v.expect(path+"&asof="+before, 200, "3 entries", "!>unknown<")
	v.expect(path+"&cursor=nonsense", 400)
}

// expectNoTrace checks that the node has counted no error and logged no denial.
func (n *node) expectNoTrace() {
	n.t.Helper()
	if stats := n.do("INFO", "errorstats").Text; strings.Contains(stats, "errorstat_") {
		n.t.Errorf("the node has counted errors:\n%s", stats)
	}
	if log := n.do("ACL", "LOG"); len(log.Parts) > 0 {
		n.t.Errorf("ACL LOG has entries: %s", log)
	}
}

func TestPagesShowOnlyReadableNamesAndLeaveNoTrace(t *testing.T) {
	t.Parallel()
	n := start(t)
	n.do("CONFIG", "SET", "slowlog-log-slower-than", "0")
	lease := n.do("LEASE", "GRANT", "600000").Text
	for _, name := range []string{"team-a:own", "team-b:secret"} {
		n.do("KSET", name, name, "LEASE", lease)
		n.do("LOCK", name, "worker", "0", "LEASE", lease)
		n.do("SEQNEXT", name)
	}
	past := n.do("TIMESTAMP").Text
	// This user's own command in the slow log has a name that it may only write.
	n.do("ACL", "SETUSER", "team", "on", ">pw", "~*", "+@all")
	n.do("AUTH", "team", "pw")
	n.do("SET", "team-b:secret", "team-b:secret")
	n.do("AUTH", "default", "")
	for _, rules := range []string{
		"%R~team-a:* +get +scan +kprefix +kget", "%R~team-a:* %W~* +@all", "%R~team-a:* %R~shared:* +@read", "+@read (%R~team-a:* +get)", "+@all",
	} {
		own, selector, _ := strings.Cut(rules, " (")
		args := append([]string{"ACL", "SETUSER", "team", "reset", "on", ">pw"}, strings.Fields(own)...)
		if selector != "" {
			args = append(args, "("+selector)
		}
		n.do(args...)
		v := n.visit()
		v.send("/ui/login", v.form("/ui/login", "user", "team", "password", "pw"))
		for _, path := range []string{"", "partitions", "operations", "sequences", "locks", "locks/lock?name=team-a:own", "locks/leases",
			"locks/lease?id=" + lease, "keys", "keys?q=team", "keys?prefix=team", "keys?db=1", "keys?asof=" + past, "keys/changes?since=0",
			"keys/key?name=team-a:own", "keys/key?name=team-a:own&asof=" + past} {
			if _, body := v.send("/ui/"+path, nil); strings.Contains(body, "team-b") || !strings.Contains(body, `id="scope"`) {
				t.Errorf("with %s, /ui/%s shows another team's name or lacks the user's patterns:\n%s", rules, path, body)
			}
		}
	}
	n.expectNoTrace()
	v := n.visit().logIn("default", "")
	v.send("/ui/login", v.form("/ui/login", "user", "team", "password", "wrong"))
	if log := n.do("ACL", "LOG"); len(log.Parts) != 1 {
		t.Errorf("after a failed login, ACL LOG is %s", log)
	}
}

func TestEmptyListsSayWhatIsMissing(t *testing.T) {
	t.Parallel()
	n := start(t)
	n.do("LOCK", "a:job", "worker", "600000")
	n.do("SET", "a:k", "v")
	n.do("SET", "b:k", "v")
	n.do("SEQNEXT", "c:other")
	n.do("ACL", "SETUSER", "two", "on", ">pw", "%R~a:*", "~b:*", "%W~c:*", "+@read")
	n.do("ACL", "SETUSER", "lister", "on", ">pw", "~z:*", "+@read", "(~* +get)")
	n.do("ACL", "SETUSER", "one", "on", ">pw", "%R~a:*", "+@read")
	n.visit().logIn("one", "pw").expect("/ui/keys?q=gone", 200, "key?name=a%3Agone", "changes?q=gone&amp;since=-1h")
	two := n.visit().logIn("two", "pw")
	two.expect("/ui/keys", 200, ">a:k<", ">b:k<", ">a:*<", ">b:*<", "!c:*")
	two.expect("/ui/keys/changes", 403, "/ui/keys/changes?prefix=b%3A", "Choose a prefix", "!administrator")
	two.expect("/ui/sequences", 200, "None among the names that you may read", "!There are no sequences")
	n.visit().logIn("lister", "pw").expect("/ui/locks", 200, "You may not inspect 1 lock", "!No lock is held")
	n.visit().expect("/ui/sequences?q=none&cursor=1", 200, "no further entries", "!No sequence matches", `!id="scope"`)
}

func TestComparisonsShowEveryChange(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	for i, c := range []struct{ before, after, want string }{
		{`'SET', k, '{"a":1}'`, `'SET', k, '{"a": 1}'`, "<mark> </mark>"},
		{`'SET', k, '{"a":1}'`, `'SET', k, '{\n  "a": 1\n}'`, `class="added"`},
		{`'SET', k, '{"a":1,"b":1}'`, `'SET', k, '{"a":2,"b": 1}'`, "b&#34;:1"},
		{`'SET', k, '{"a":1,"b":1}'`, `'SET', k, '{"a":2,"b":1}'`, `class="same">  &#34;b&#34;: 1`},
		{`'SET', k, 'a'`, `'SET', k, 'a\n'`, `class="added"`},
		{`'SET', k, 'ab'`, `'SET', k, 'a\226\128\139b'`, "<mark>\u200b</mark>"},
		{`'SET', k, '\195\169'`, `'SET', k, 'e\204\129'`, "<mark>"},
		{`'SET', k, ('\255'):rep(400) .. 'a'`, `'SET', k, ('\255'):rep(400) .. 'b'`, "<mark>b</mark>"},
		{`'HSET', k, 'a', 'b'`, `'SET', k, 'a: b'`, "from hash to string"},
		{`'HSET', k, 'a', '1'`, `'ZADD', k, '1', 'a'`, "from hash to zset"},
		{`'RPUSH', k, 'a'`, `'SADD', k, 'a'`, "from list to set"},
		{`'RPUSH', k, '1-1 a=b'`, `'XADD', k, '1-1', 'a', 'b'`, "from list to stream"},
		{`'HSET', k, 'a: b', 'c'`, `'HSET', k, 'a', 'b: c'`, `class="removed"`},
		{`'RPUSH', k, 'a\nb'`, `'RPUSH', k, 'a', 'b'`, `class="removed"`},
		{`'RPUSH', k, 'a\nb'`, `'RPUSH', k, '"a\\nb"'`, `class="removed"`},
		{`'XADD', k, '1-1', 'a', 'b c=d'`, `'XADD', k, '1-1', 'a', 'b', 'c', 'd'`, `class="removed"`},
	} {
		key := fmt.Sprint("k", i)
		for _, write := range []string{c.before, c.after} {
			v.do("EVAL", "local k = KEYS[1] redis.call('DEL', k) redis.call("+write+")", "1", key)
		}
		v.expect("/ui/keys/key?name="+key, 200, c.want, "!the same as before")
	}
}

func TestLargeValuesCanBeReadInFull(t *testing.T) {
	t.Parallel()
	n := start(t)
	n.do("ACL", "SETUSER", "minimal", "on", ">pw", "%R~*", "+kget", "+seqscan")
	var want []string
	for i := range 5 {
		want = append(want, fmt.Sprint("end", i))
		element := strings.Repeat("x", 100<<10) + want[i]
		n.do("HSET", "hash", fmt.Sprint(i), element)
		n.do("RPUSH", "list", element)
		n.do("XADD", "stream", "*", "f", element)
	}
	v := n.visit()
	for _, key := range []string{"hash", "list", "stream"} {
		v.expect("/ui/keys/key?name="+key, 200, "Next page")
		if got := slices.Sorted(slices.Values(v.allPages("/ui/keys/key?name="+key, "Next page", `x(end\d)</[td]d>`))); !slices.Equal(got, want) {
			t.Errorf("the %s shows %q", key, got)
		}
	}
	// No page ends within a character, also if the user has only KGET.
	text := strings.Repeat("語", 30_000)
	n.do("SET", "text", text)
	for _, v := range []*visitor{v, n.visit().logIn("minimal", "pw")} {
		if got := strings.Join(v.allPages("/ui/keys/key?name=text", "Next page", `<pre[^>]*>\n(.*)</pre>`), ""); got != text {
			t.Errorf("the pages have %d bytes of text, want %d", len(got), len(text))
		}
	}
}

func TestChangesCanAllBeRead(t *testing.T) {
	t.Parallel()
	v := start(t, "--partitions", "3").visit()
	var want []string
	for _, keys := range []int{30, 450, 1, 199, 1} {
		args := []string{"MSET"}
		for range keys {
			want = append(want, fmt.Sprintf("e%03d", len(want)))
			args = append(args, want[len(want)-1], "v")
		}
		v.do(args...)
	}
	got := v.allPages("/ui/keys/changes?since=-1h", "Later changes", `>(e\d{3})<`)
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the pages show %q", got)
	}
}

func TestLongestHoldsComeFirst(t *testing.T) {
	t.Parallel()
	v := start(t).visit()
	for i := range 60 {
		v.do("LOCK", "job", fmt.Sprint("owner-", 99-i), "600000", "SHARED")
	}
	v.expect("/ui/locks", 200, "owner-99", "!owner-40")
	if got := v.allPages("/ui/locks/lock?name=job", "Show all", `<th class="name">(owner-40)<`); len(got) != 1 {
		t.Errorf("the newest hold appears %d times, want once", len(got))
	}
}
