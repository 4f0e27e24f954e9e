package lockrun

// readersOf returns the members whose standard input is a pipe from a daemon, from one of its descendants or from another
// such reader. A reader, such as tee, ends only after its daemon, and the daemon would die of SIGPIPE without it.
func readersOf(members []descendant, isDaemon func(descendant) bool) map[processID]bool {
	readers, writers, pipes := map[processID]bool{}, map[int]bool{}, map[string]bool{}
	for found := true; found; {
		found = false
		for _, r := range members {
			if writers[r.pid] {
				continue
			}
			inDaemon := writers[r.parent] || isDaemon(r)
			reads := !inDaemon && len(pipes) > 0 && pipes[r.inputPipe()] && !isHelper(r)
			if !inDaemon && !reads {
				continue
			}
			found = true
			writers[r.pid] = true
			readers[r.id()] = reads
			for _, pipe := range r.outputPipes() {
				pipes[pipe] = true
			}
		}
	}
	return readers
}
