// Package release checks the current build against the releases: programs written for the last
// release keep working, and the data that any release has stored opens.
//
// Each directory in testdata was recorded from the binary of that release:
//
//	surface.txt     its commands, settings, flags, metrics, INFO fields, routes and exit codes; only for the last release
//	commands.txt    commands and their replies, with timestamps and error texts masked
//	stored.txt      reads of the stored data and their exact replies
//	restored.txt    the same for a node restored from the backups
//	stopped.tgz     a data directory after an orderly shutdown
//	killed.tgz      the same data after kill -9, with a log to replay and, from 1.2.0, unresolved parallel commits;
//	                from 1.3.0, it also has receipts of shared commits and a lease that has moved to another connection;
//	                from 1.4.0, it also has an adopted lease, a hand-over to a lease, a user's limit and leader zones;
//	                from 1.5.0, it also has a lock's barrier, a grant and a release with HOLDER, and a setting that backups keep;
//	                from 1.6.0, it also has a fenced commit, a prewrite that has conflicted, and the Sentinel's master;
//	                from 1.7.0, it also has transactions with LOCKASSERT;
//	                from 1.8.0, both directories also have the stamps that tie the log to the store
//	backups.tgz     a full and an incremental backup of the same data
//
// To add a case, add a command to commands.txt or stored.txt of the last release and record again.
// Never record from another build than that release:
//
//	go test ./tests/compat/release -record /path/to/released/kahuna
//
// From 1.6.0, each release that introduces a cluster version also has a Raft log in internal/state/fsm/testdata,
// with the results and the state digest of every entry. TestReplayOfReleasedLogs in that package requires the same
// of the current build. A release that keeps the cluster version applies entries by the same rules, and needs no log.
// Record the log in an export of the release's commit, from the root of the repository:
//
//	src=$(mktemp -d)
//	git archive COMMIT | tar -x -C "$src"
//	go test -C "$src" ./internal/state/fsm -run TestRecordLog -record "$PWD/internal/state/fsm"
//
// To add a case, extend a script in replayrecord_test.go, and copy internal/state/fsm/replay*_test.go into the
// export before the last step. Release 1.6.0 (commit 0f3db014) has no recorder, so it always needs that copy.
package release
