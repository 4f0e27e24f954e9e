//go:build !(linux && amd64)

package inject

// Prepare returns ErrUnsupported.
func Prepare(program string, decide Decider) (Command, error) { return Command{}, ErrUnsupported }
