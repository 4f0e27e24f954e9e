//go:build !(linux && amd64)

package inject

import "time"

// Prepare returns ErrUnsupported.
func Prepare(program string, decide Decider) (Command, error) { return Command{}, ErrUnsupported }

// DelaySyncs returns ErrUnsupported.
func DelaySyncs(program string, delay func() time.Duration) (Command, error) {
	return Command{}, ErrUnsupported
}
