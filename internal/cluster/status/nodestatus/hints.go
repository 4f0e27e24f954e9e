package nodestatus

// Raft reports the leaders of the partitions with a local replica. For the others, the survey keeps
// the router's hints current, so that cluster-aware clients are redirected to the right node.

// remotePartitions returns the partitions without a local replica, by the nodes that may lead them.
func (m *Monitor) remotePartitions() map[string][]uint32 {
	nodes := map[string][]uint32{}
	for id, r := range m.cfg.Router.Routes().ByID {
		if m.cfg.Replicas.Get(id) != nil {
			continue
		}
		for _, node := range r.Replicas {
			nodes[node] = append(nodes[node], id)
		}
	}
	return nodes
}

// setHintsFromPoll updates the hints of some partitions after a poll of a node. It clears a hint
// that names the node if the node has not confirmed it.
func (m *Monitor) setHintsFromPoll(node string, ids []uint32, responded bool) {
	status := m.cache.of(node)
	for _, id := range ids {
		report := status.replica(id)
		if responded && report != nil && report.Leads {
			m.cfg.Router.SetHint(id, node)
		} else {
			m.cfg.Router.ForgetHint(id, node)
		}
	}
}

// setHintsFromSummary sets the hint of each partition whose leader has changed since the previous
// summary, unless that leader is due for a poll. If only the hint has changed, a request has
// failed at that leader or was redirected. The result lists the nodes whose polls must decide such
// differences.
func (s *surveyor) setHintsFromSummary(summary *Summary, due map[string]bool) (disputed []string) {
	router := s.m.cfg.Router
	leaders := make(map[uint32]string, len(s.leaders))
	for id := range router.Routes().ByID {
		if s.m.cfg.Replicas.Get(id) != nil {
			continue
		}
		leader, hint := summary.Groups[id].Leader, router.Hint(id)
		leaders[id] = leader
		switch {
		case leader == hint || due[leader]:
		case leader == "":
			disputed = append(disputed, hint)
		case leader == s.leaders[id]:
			disputed = append(disputed, leader)
		case leader != s.m.cfg.NodeID:
			router.SetHint(id, leader)
		}
	}
	s.leaders = leaders
	return disputed
}
