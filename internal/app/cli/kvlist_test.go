package cli

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
)

func TestListOneLevel(t *testing.T) {
	s := startKV(t)
	mset := "cli MSET t/ self t/a 1 t/a/ marker t/a0 2 t/a1 3 t/\xff\n/k v u outside t/a/" + strings.Repeat("\xff", 8<<10-4) + " longest"
	for i := range 100 {
		mset += fmt.Sprintf(" t/a/%d v t/b::c/%[1]d v", i)
	}
	s.output(mset)
	before := s.output("cli TIMESTAMP")
	s.output("cli MSET t/a0 new t/new/k v")
	s.output("cli ACL SETUSER tenant on >pw ~t/* +kprefix +timestamp")
	list := "kv list t/ --user tenant --password pw --as-of " + before + " --separator "

	s.expect(list+"/", 0, "t/\tself\nt/a\t1\nt/a/\nt/a0\t2\nt/a1\t3\nt/b::c/\nt/\xff\\n/\n", "")
	s.expect(list+"/ --keys-only", 0, "t/\nt/a\nt/a/\nt/a0\nt/a1\nt/b::c/\nt/\xff\\n/\n", "")
	s.expect("kv list --separator / --json", 0, `{"folder":true,"key":"t/"}`+"\n"+`{"key":"u","revision":1,"value":"outside"}`+"\n", "")
	s.expect("kv list t/b --separator ::", 0, "t/b::\n", "")
	s.expect("kv list none/ --separator /", 0, "", "")
	s.expect("kv list --separator=", exit.Usage, "", "must not be empty")
}
