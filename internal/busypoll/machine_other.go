//go:build !linux

package busypoll

import "errors"

// openMachine fails: only on Linux does the log's writer wait for the disk without a processor.
func openMachine() (interface {
	machine
	close()
}, error) {
	return nil, errors.ErrUnsupported
}
