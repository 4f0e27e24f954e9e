package framework

import (
	"bytes"
	"fmt"
	"os"
)

// loggedViolation returns the first violation of an invariant in a log file, with the start of its stack, or nil.
func loggedViolation(path string) error {
	log, _ := os.ReadFile(path) // A node that was never started has no log.
	if i := bytes.Index(log, []byte("panic: invariant violated: ")); i >= 0 {
		return fmt.Errorf("%s: %.4000s", path, log[i:])
	}
	return nil
}
