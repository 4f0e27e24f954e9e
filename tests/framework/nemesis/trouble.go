package nemesis

import (
	"errors"
	"syscall"
)

// perhaps brings trouble over a change of the cluster that is under way, two times of three. The node that the change is about is left alone.
func (n *Nemesis) perhaps(but int) error {
	for n.Rng.IntN(3) > 0 {
		n.Pause(10, 1500)
		if err := n.trouble(but); err != nil {
			return err
		}
	}
	return nil
}

// trouble takes one node away for a while, more often than not the one that leads the change, and gives it back.
func (n *Nemesis) trouble(but int) (err error) {
	i := n.leader()
	if others := n.Others(but); i == but {
		i = others[n.Rng.IntN(len(others))]
	}
	switch n.Rng.IntN(5) {
	case 0:
		n.Kill(i)
		n.Pause(10, 4000)
		err = n.Start(i)
	case 1:
		if n.HasDisks() {
			err = n.Cut(i)
		}
		n.Pause(10, 4000)
		err = errors.Join(err, n.Start(i))
	case 2:
		if err = n.Signal(i, syscall.SIGSTOP); err == nil {
			n.Pause(500, 4000)
			err = n.Signal(i, syscall.SIGCONT)
		}
	case 3:
		if err = n.Net.Cut(between([]int{i}, n.Others(i)), 0); err == nil {
			n.Pause(500, 4000)
			err = n.Net.Heal()
		}
	default:
		if err = n.Net.Cut(between([]int{i}, []int{but}), 0); err == nil {
			n.Pause(500, 4000)
			err = n.Net.Heal()
		}
	}
	n.Leads()
	n.Watch.Count("troubles during a change", 1)
	return err
}
