// Package lockrun implements `kahuna lock` and `kahuna lease`: it runs a command while holding
// locks or a lease, which package client acquires and renews. The job is the command with all its
// descendants. Package proctree finds and signals these processes. `kahuna kv watch` runs its command under a guardian too.
//
// Invariant: no part of a job that was cancelled or has lost its lock runs beside the next holder.
// Two processes ensure that:
//
//   - The holder is the process that the user has started. It renews the lock, receives the user's
//     signals and writes all messages.
//   - The guardian is the holder's child and the command's parent. It signals the job, and kills it
//     before the last expiry that the holder has sent.
//
// The guardian has its own session, so it keeps running if the holder's process group is killed or
// stopped. It must be an ancestor of the command, because only an ancestor can adopt orphans and
// thus find the whole job. If one of the two processes dies, the other kills the job.
//
// The invariant needs the wait for the whole job, but not a signal to all of it. So the command runs its own shutdown:
//
//  1. A terminating signal goes only to the command's process group.
//  2. Once the command has exited, each other group gets SIGTERM when it has lost its parent. A possible
//     cleanup and the daemons get it later, within a bound.
//  3. If the command has succeeded, its daemons are no part of the job. They include what it has started since the signal.
//  4. After a loss, or the death of the holder, all descendants are stopped.
//
// The check of a lease is no part of the job. The holder runs each check under a further guardian.
//
// Neither process protects against a pause of the whole machine; the fencing token covers that case.
package lockrun
