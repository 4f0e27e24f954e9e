// Violate fails an assertion and tries to recover from it.
package main

import "kahuna/internal/base/invariants"

func main() {
	defer func() { _ = recover() }()
	if invariants.Enabled {
		invariants.Failf("the count must be even: %d", 3)
	}
}
