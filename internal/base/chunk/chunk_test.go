package chunk

import (
	"fmt"
	"slices"
	"testing"
)

func TestByWeight(t *testing.T) {
	parts := slices.Collect(ByWeight([]int{2, 3, 9, 1, 1, 4}, 5, func(n int) int { return n }))
	_ = append(parts[0], 0) // It must not overwrite the next part.
	if got := fmt.Sprint(parts); got != "[[2 3] [9] [1 1] [4]]" {
		t.Errorf("got %s", got)
	}
}

func TestByID(t *testing.T) {
	if got := fmt.Sprint(ByID([]uint32{5, 2, 3, 4}, func(n uint32) uint32 { return n % 2 })); got != "[[5 3] [2 4]]" {
		t.Errorf("got %s", got)
	}
}
