package health

import (
	"strings"
	"testing"
)

func TestUnusableCertificatesDegradeTheReport(t *testing.T) {
	peer, rejected := UnusableCertificate{Setting: PeerCertificate, Error: "expired", InUse: true}, UnusableCertificate{Setting: PeerCertificate}
	for _, c := range []struct {
		reported  map[string][]UnusableCertificate
		tolerance int
		reason    string
	}{
		{nil, 2, ""},
		{map[string][]UnusableCertificate{"b": {peer}}, 1, "new connections to B fail, because its peer-tls-cert-file is unusable: expired"},
		{map[string][]UnusableCertificate{"a": {peer}, "b": {peer}, "c": {peer}}, 0, "new connections to A fail"},
		{map[string][]UnusableCertificate{"b": {rejected}}, 2, "B keeps its previous certificate"},
		{map[string][]UnusableCertificate{"b": {{Setting: "tls-cert-file", InUse: true}}}, 2, "its tls-cert-file is unusable"},
	} {
		r := &Report{Verdict: Healthy, FaultTolerance: 2, CaughtUp: true, Nodes: []Node{{ID: "a", Name: "A"}, {ID: "b", Name: "B"}, {ID: "c", Name: "C"}}}
		addUnusableCertificates(r, c.reported)
		if (r.Verdict == Healthy) != (c.reported == nil) || !strings.Contains(r.Reason, c.reason) {
			t.Errorf("%v: the verdict is %s: %s", c.reported, r.Verdict, r.Reason)
		}
		if r.FaultTolerance != c.tolerance || r.CaughtUp != (c.tolerance > 0) {
			t.Errorf("%v: the tolerance is %d, and caught up is %t", c.reported, r.FaultTolerance, r.CaughtUp)
		}
		if step := r.NextStep(); strings.Contains(step, "Restart no node") != (c.reported != nil) {
			t.Errorf("%v: the next step is %q", c.reported, step)
		}
	}
}
