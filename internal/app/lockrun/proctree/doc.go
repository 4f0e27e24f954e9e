// Package proctree starts a command, and finds, signals and reaps its descendants. It knows nothing of locks:
// package lockrun decides when a job is cancelled or stopped, and this package decides which processes that affects.
// The terms job, holder and guardian are those of package lockrun.
//
// The caller ends a cancelled job in these steps:
//
//  1. Cancel sends the signal to the command's process group, and records the job's groups and sessions.
//  2. If the command then succeeds, SpareDaemons removes its daemons from the job.
//  3. TerminateOrphans signals the leftovers that are due. The caller repeats it until Ended is closed, or
//     RemainingDaemons reports that only daemons are left.
//
// TerminateAll and Kill reach the whole job, including its daemons.
//
// The package reads the process table only on Linux. Elsewhere, signals reach only the command or its process group.
package proctree
