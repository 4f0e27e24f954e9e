package daemon

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"time"

	"kahuna/internal/app/nodeinfo"
)

// cpuUse implements nodestatus.Config.CPU. The waits count, because a process that shares its cores or has a CPU
// quota is short of CPU long before it uses all of them.
func cpuUse() (used, waited time.Duration, cores int) {
	user, system := nodeinfo.CPUTime()
	return user + system, runQueueTime(os.DirFS("/proc/self/task")), runtime.GOMAXPROCS(0)
}

// runQueueTime returns for how long the threads in a task directory of Linux have waited for a core. It returns 0
// if the kernel does not say.
func runQueueTime(tasks fs.FS) (sum time.Duration) {
	threads, _ := fs.ReadDir(tasks, ".")
	for _, thread := range threads {
		stat, _ := fs.ReadFile(tasks, thread.Name()+"/schedstat") // The thread may have ended.
		var ran, waited int64
		if _, err := fmt.Sscan(string(stat), &ran, &waited); err == nil {
			sum += time.Duration(waited)
		}
	}
	return sum
}

// routingClients implements nodestatus.Config.RoutingClients.
func (k *kahunaNode) routingClients() bool {
	h := k.handler.Load()
	return h != nil && h.Stats.TakeRouting()
}
