package main

import (
	"errors"
	"fmt"

	"kahuna/tests/chaos/round"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/wire"
)

// compareReplicas runs PARTITION CHECK until it has compared all replicas of every partition.
func (r *runner) compareReplicas() error {
	var differences []string
	err := r.cluster.Await(3*nemesis.RecoverMax, func() error {
		i := r.cluster.Members()[0]
		reply, err := r.cluster.Do(i, nemesis.RecoverMax, "PARTITION", "CHECK")
		if err != nil {
			return err
		}
		differences, err = readCheck(reply)
		return err
	})
	if len(differences) > 0 {
		return round.Violation(differences)
	}
	return err
}

// readCheck returns the differences in a reply to PARTITION CHECK. If there are none, it returns an
// error unless the check was complete.
func readCheck(reply *wire.Reply) (differences []string, incomplete error) {
	for _, partition := range reply.Parts {
		fields := map[string]*wire.Reply{}
		for i := 0; i+1 < len(partition.Parts); i += 2 {
			fields[partition.Parts[i].Text] = partition.Parts[i+1]
		}
		status := fields["status"].Text
		text := fmt.Sprintf("PARTITION CHECK: partition %d at index %d: %s: %s",
			fields["id"].Int, fields["index"].Int, status, fields["detail"].Text)
		switch status {
		case "ok":
		case "incomplete":
			incomplete = errors.New(text)
		default:
			differences = append(differences, text)
		}
	}
	if len(differences) > 0 {
		return differences, nil
	}
	return nil, incomplete
}
