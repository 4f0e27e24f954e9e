package consistency

import "strings"

// Status is the outcome of a check. PARTITION CHECK shows its text.
type Status string

const (
	// Consistent means that all replicas have the same digest.
	Consistent Status = "ok"
	// Incomplete means that some replicas returned no digest, and the others agree.
	Incomplete Status = "incomplete"
	// Rebuilding means that the replicas differed, and those outside the majority were discarded.
	Rebuilding Status = "rebuilding"
	// Mismatch means that the replicas differ and could not be repaired.
	Mismatch Status = "mismatch"
)

// Report is the result of checking one partition.
type Report struct {
	Partition uint32
	Index     uint64 // the log index of the compared state; 0 if the check did not start
	Status    Status
	Detail    string // explains any status but Consistent
	Replicas  []Replica
}

func (r *Report) differs() bool { return r.Status == Rebuilding || r.Status == Mismatch }

// Replica is one member's part of a Report.
type Replica struct {
	Node   string
	Voter  bool
	Digest string // in hexadecimal; empty if Error is set
	Error  string
}

// verdict groups the members of a check, by node ID.
type verdict struct {
	differ bool // there are at least two digests
	// majority has the digest that a quorum of the voters has, and minority any other. Both are
	// empty if there is no such quorum.
	majority, minority []string
	missing            []string // returned no digest
}

// compare finds the majority. Voters without a digest count toward the size of the quorum.
func compare(replicas []Replica) (v verdict) {
	voters, votes := 0, map[string]int{}
	for _, r := range replicas {
		weight := 0
		if r.Voter {
			weight = 1
		}
		voters += weight
		if r.Digest != "" {
			votes[r.Digest] += weight
		}
	}
	v.differ = len(votes) > 1
	agreed := ""
	for digest, n := range votes {
		if n > voters/2 {
			agreed = digest
		}
	}
	for _, r := range replicas {
		switch {
		case r.Digest == "":
			v.missing = append(v.missing, r.Node)
		case r.Digest == agreed:
			v.majority = append(v.majority, r.Node)
		case agreed != "":
			v.minority = append(v.minority, r.Node)
		}
	}
	return v
}

// names returns the display names of nodes as a list.
func (c *Checker) names(nodes []string) string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = c.deps.Router.State().DisplayName(node)
	}
	return strings.Join(names, ", ")
}
