// Package lockrun implements `kahuna lock` and `kahuna lease`: it runs a command while holding
// locks or a lease, which package client acquires and renews. The job is the command with all its
// descendants.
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
// Neither protects against a pause of the whole machine; the fencing token covers that case.
package lockrun
