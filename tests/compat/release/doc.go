// Package release checks the current build against every release: programs written for a
// release keep working, and the data that it stored opens.
//
// Each directory in testdata was recorded from the binary of that release:
//
//	surface.txt     its commands, settings, flags, metrics, INFO fields, routes and exit codes
//	commands.txt    commands and their replies, with timestamps and error texts masked
//	stored.txt      reads of the stored data and their exact replies
//	restored.txt    the same for a node restored from the backups
//	stopped.tgz     a data directory after an orderly shutdown
//	killed.tgz      the same data after kill -9, with a log to replay and, from 1.2.0, unresolved parallel commits;
//	                from 1.3.0, it also has receipts of shared commits and a lease that has moved to another connection;
//	                from 1.4.0, it also has an adopted lease, a hand-over to a lease, a user's limit and leader zones;
//	                from 1.5.0, it also has a lock's barrier, a grant and a release with HOLDER, and a setting that backups keep;
//	                from 1.6.0, it also has a fenced commit, a prewrite that has conflicted, and the Sentinel's master
//	backups.tgz     a full and an incremental backup of the same data
//
// To add a case, add a command to commands.txt or stored.txt of the last release and record again.
// Never record from another build than that release:
//
//	go test ./tests/compat/release -record /path/to/released/kahuna
package release
