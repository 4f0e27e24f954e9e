package health

import "fmt"

// The settings of the certificates that a node presents to its peers and to its clients.
const (
	PeerCertificate   = "peer-tls-cert-file"
	ClientCertificate = "tls-cert-file"
)

// UnusableCertificate describes a certificate of a node that its peers or clients would refuse.
type UnusableCertificate struct {
	Node    string `json:"node,omitempty"` // It is set only in a Report.
	Setting string `json:"setting"`
	Error   string `json:"error"`
	// InUse is not set while the node keeps a valid certificate that the files had earlier.
	InUse bool `json:"in_use"`
}

// addUnusableCertificates degrades the report for each certificate that the nodes have reported, by their IDs.
func addUnusableCertificates(r *Report, reported map[string][]UnusableCertificate) {
	for _, n := range r.Nodes {
		for _, c := range reported[n.ID] {
			c.Node = n.DisplayName()
			r.UnusableCertificates = append(r.UnusableCertificates, c)
			if !c.InUse {
				r.Degrade(fmt.Sprintf("%s keeps its previous certificate until it restarts, because the new %s is unusable: %s", c.Node, c.Setting, c.Error))
				continue
			}
			r.Degrade(fmt.Sprintf("new connections to %s fail, because its %s is unusable: %s", c.Node, c.Setting, c.Error))
			if c.Setting == PeerCertificate && r.FaultTolerance > 0 { // A failover can need connections that are not open yet.
				r.FaultTolerance--
				r.ZoneTolerance.Tolerant = false
				r.CaughtUp = r.CaughtUp && r.FaultTolerance > 0
			}
		}
	}
}
