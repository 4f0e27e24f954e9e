package nodesim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/cluster/status/health"
)

// procedures are those of docs/operations/scale.md. Each begins and ends with three to membersMax active members.
var procedures = []struct {
	name string
	// lasts is about how long the procedure takes without a failure.
	lasts time.Duration
	run   func(*operatorRun)
}{
	{"add nodes", 10 * time.Second, (*operatorRun).addNodes},
	{"restart nodes", 15 * time.Second, (*operatorRun).restartNodes},
	{"maintain nodes", 30 * time.Second, (*operatorRun).maintainNodes},
	{"drain and reconsider", 10 * time.Second, (*operatorRun).drainBriefly},
	{"move to new machines", 20 * time.Second, (*operatorRun).moveToNewMachines},
	{"remove a node beside a drained one", 20 * time.Second, (*operatorRun).removeBesideDrained},
	{"replace a disk", 10 * time.Second, (*operatorRun).replaceDisk},
	{"lose machines to an autoscaling group", 80 * time.Second, (*operatorRun).loseMachines},
	{"change addresses", 15 * time.Second, (*operatorRun).changeAddresses},
	{"correct wrong addresses", time.Second, (*operatorRun).correctAddresses},
	{"change the replication factor", 15 * time.Second, (*operatorRun).changeFactor},
	{"shrink to two nodes and grow again", 30 * time.Second, (*operatorRun).shrinkAndGrow},
}

func (o *operatorRun) addNodes() {
	o.makeRoom(2)
	for range 1 + o.rng.IntN(2) {
		o.addNode("")
		o.pause(o.upTo(5 * time.Second))
	}
}

func (o *operatorRun) restartNodes() {
	for _, i := range o.pick(2, o.where(isActive)) {
		o.restart(i, func() {})
	}
}

// maintainNodes drains up to all but two nodes, stops them, and ends their drains.
func (o *operatorRun) maintainNodes() {
	active := o.where(isActive)
	nodes := o.pick(min(1+o.rng.IntN(len(active)), len(active)-2), active)
	for _, i := range nodes {
		o.drain(i)
	}
	for _, i := range nodes {
		o.awaitDrained(i)
	}
	o.pause(o.upTo(5 * time.Second))
	o.awaitVictim()
	for _, i := range nodes {
		o.terminate(i)
	}
	o.pause(o.upTo(3 * deadAfter / 2))
	o.exposed = o.exposed || len(o.where(isActive)) < 3
	for _, i := range nodes {
		o.start(i)
		o.undrain(i)
	}
	o.awaitStatus()
	o.exposed = false
}

// drainBriefly drains all but two nodes, and ends the drains at any stage. No node stops, so the operator waits for nothing.
func (o *operatorRun) drainBriefly() {
	active := o.where(isActive)
	nodes := o.pick(len(active)-2, active)
	for _, i := range nodes {
		o.drain(i)
		o.pause(o.upTo(2 * time.Second))
	}
	o.pause(o.upTo(15 * time.Second))
	for _, i := range nodes {
		o.undrain(i)
		o.pause(o.upTo(2 * time.Second))
	}
}

func (o *operatorRun) moveToNewMachines() {
	n := 1 + o.rng.IntN(3)
	o.makeRoom(n)
	old := o.pick(n, o.where(isActive))
	for range old {
		o.addNode("")
	}
	o.remove(old...)
}

// removeBesideDrained leaves three members, of which one is drained.
func (o *operatorRun) removeBesideDrained() {
	o.makeRoom(membersMax - 3)
	o.addNode("")
	nodes := o.pick(2, o.where(isActive))
	o.drain(nodes[0])
	o.awaitDrained(nodes[0])
	o.remove(nodes[1])
	o.planFailure(time.Second) // The first failure has usually come before the removal.
	o.finishFailure()
	o.undrain(nodes[0])
}

// replaceDisk starts a node with an empty disk at the address of a member.
func (o *operatorRun) replaceDisk() {
	i := o.pick(1, o.where(isActive))[0]
	o.awaitVictim()
	o.exposed = true
	o.terminate(i)
	delete(o.members, i)
	o.addNode(o.PeerAddress(i))
	o.awaitStatus()
	o.exposed = false
}

// loseMachines replaces two machines without NODE LEAVE, and removes their members only later.
func (o *operatorRun) loseMachines() {
	o.makeRoom(2)
	lost := o.pick(2, o.where(isActive))
	o.awaitVictim()
	for _, i := range lost {
		o.exposed = true
		o.addNode("")
		o.pause(o.upTo(5 * time.Second))
		o.switchOff(i)
		o.pause(deadAfter)
		o.until("the cluster tolerates a failure", func() error {
			r, err := o.status()
			if err == nil && r.FaultTolerance == 0 {
				err = errors.New(r.Reason)
			}
			return err
		})
	}
	o.exposed = false
	o.pause(o.upTo(2 * outageMax))
	for _, i := range lost {
		o.must("NODE", "LEAVE", nodeName(i))
	}
	o.awaitStatus()
}

func (o *operatorRun) changeAddresses() {
	for _, i := range o.pick(2, o.where(isActive)) {
		o.restart(i, func() { o.Moved[i] = fmt.Sprint("moved:", i, ".", o.load.Now()) })
	}
}

// correctAddresses restarts some or all nodes with addresses at which nothing listens, and then with the right ones.
// The cluster may stop in between.
func (o *operatorRun) correctAddresses() {
	o.awaitVictim()
	o.exposed = true
	o.service.stop()
	nodes := o.pick(1+o.rng.IntN(len(o.members)), o.where(isActive))
	for _, wrong := range []bool{true, false} {
		for _, i := range nodes {
			o.terminate(i)
			o.members[i].advertised = ""
			if wrong {
				o.members[i].advertised = fmt.Sprint("nowhere:", i)
			}
			o.start(i)
			o.pause(o.upTo(8 * time.Second))
		}
	}
	o.awaitStatus()
	o.service = o.startService()
	o.exposed = false
}

func (o *operatorRun) changeFactor() {
	factor := 3 + o.rng.IntN(3)
	for factor == o.replication {
		factor = 3 + o.rng.IntN(3)
	}
	for len(o.members) < factor {
		o.addNode("")
	}
	o.setFactor(factor)
	o.awaitStatus()
}

// shrinkAndGrow removes the third member just after the disk of another has begun to hang, which the cluster cannot know yet.
func (o *operatorRun) shrinkAndGrow() {
	o.makeRoom(membersMax - 3)
	o.awaitVictim()
	nodes, planned := o.pick(2, o.where(isActive)), o.failure.begins
	o.exposed = true
	o.fail(nodes[0], hungDisk)
	o.failure.begins = planned
	o.pause(o.upTo(time.Second))
	o.remove(nodes[1])
	o.awaitVictim()
	o.addNode("")
	o.awaitStatus()
	o.exposed = false
}

// makeRoom removes members until n more fit.
func (o *operatorRun) makeRoom(n int) {
	keep := membersMax - n
	if len(o.members) <= keep {
		return
	}
	if o.replication > keep {
		o.setFactor(3)
	}
	o.remove(o.pick(len(o.members)-keep, o.where(isActive))...)
}

func (o *operatorRun) setFactor(factor int) {
	o.must("CONFIG", "SET", "replication-factor", fmt.Sprint(factor))
	o.replication = factor
}

// addNode starts a new node at an address, or at a new one if that is empty, and waits until it is ready.
func (o *operatorRun) addNode(addr string) {
	i := o.addMachine()
	o.members[i], o.Moved[i] = &member{}, addr
	o.start(i)
	o.until(nodeName(i)+" is ready", func() error {
		if o.instance(i) == nil {
			return errRefused
		}
		return o.Nodes[i].Ready()
	})
}

// remove removes members, waits for kahuna status, and switches their machines off.
func (o *operatorRun) remove(nodes ...int) {
	for _, i := range nodes {
		removed := o.Expect(i)
		o.must("NODE", "LEAVE", nodeName(i))
		o.members[i].removed = removed
	}
	o.awaitStatus()
	for _, i := range nodes {
		o.switchOff(i)
	}
}

// restart stops a node, changes its settings, starts it, and waits for kahuna status.
func (o *operatorRun) restart(i int, change func()) {
	o.awaitVictim()
	o.exposed = true
	o.terminate(i)
	change()
	o.pause(o.upTo(3 * time.Second))
	o.start(i)
	o.awaitStatus()
	o.exposed = false
	o.pause(o.upTo(2 * time.Second))
}

// terminate stops a node as SIGTERM does.
func (o *operatorRun) terminate(i int) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	o.Nodes[i].Controller().DrainLeaders(ctx)
	o.stop(i)
	o.routeClients()
}

func (o *operatorRun) drain(i int) {
	o.members[i].draining = true
	o.must("NODE", "DRAIN", nodeName(i))
}

func (o *operatorRun) undrain(i int) {
	o.must("NODE", "DRAIN", nodeName(i), "OFF")
	o.members[i].draining = false
}

// awaitDrained waits until NODE INFO shows that a drain has finished.
func (o *operatorRun) awaitDrained(i int) {
	o.until(nodeName(i)+" is drained", func() error {
		info, err := o.call("NODE", "INFO", nodeName(i))
		if err != nil {
			return err
		}
		for field := range slices.Chunk(info.Parts, 2) {
			if field[0].Text == "waits-for" && field[1].Text == "" {
				return nil
			}
		}
		return errors.New(info.String())
	})
}

func (o *operatorRun) status() (*health.Report, error) {
	reply, err := o.call("CLUSTER", "STATUS")
	if err != nil {
		return nil, err
	}
	report := new(health.Report)
	return report, json.Unmarshal([]byte(reply.Text), report)
}

// awaitStatus waits as kahuna status --wait does: until two reports, two seconds apart, show nothing pending.
func (o *operatorRun) awaitStatus() {
	settled := func() error {
		r, err := o.status()
		if err == nil && r.Pending() != "" {
			err = errors.New(r.Pending())
		}
		return err
	}
	o.until("kahuna status --wait returns", func() error {
		if err := settled(); err != nil {
			return err
		}
		o.pause(2 * time.Second)
		return settled()
	})
}
