// Package chunk divides slices into parts.
package chunk

import "iter"

// ByWeight splits all into consecutive parts that weigh at most limit, or have one element.
func ByWeight[T any](all []T, limit int, weight func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for len(all) > 0 {
			n, sum := 1, weight(all[0])
			for ; n < len(all); n++ {
				sum += weight(all[n])
				if sum > limit {
					break
				}
			}
			if !yield(all[:n:n]) {
				return
			}
			all = all[n:]
		}
	}
}

// Weight returns the total weight of all.
func Weight[T any](all []T, weight func(T) int) (sum int) {
	for _, v := range all {
		sum += weight(v)
	}
	return sum
}

// ByID divides elements by an ID, such as their partition's. It keeps their order, and orders the parts by
// their first element.
func ByID[T any](all []T, of func(T) uint32) (parts [][]T) {
	at := map[uint32]int{}
	for _, v := range all {
		id := of(v)
		i, ok := at[id]
		if !ok {
			i = len(parts)
			at[id] = i
			parts = append(parts, nil)
		}
		parts[i] = append(parts[i], v)
	}
	return parts
}
