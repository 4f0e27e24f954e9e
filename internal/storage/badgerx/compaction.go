package badgerx

import (
	"slices"
	"sort"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
)

// CompactionInputs bounds the input of Badger's next compaction, and so its output. The zero value
// is ready to use. It is not safe for concurrent use.
type CompactionInputs struct {
	// deep is the result of largestBelowLevel0 for the level sizes in sizes.
	deep  int64
	sizes []int64
}

// Largest returns the size of the largest input that a compaction could have after level 0 has
// grown by extra bytes. A compaction of level 0 takes at most that level and the base level. Any
// other takes one table and the tables that it overlaps in the next level.
func (c *CompactionInputs) Largest(db *badger.DB, extra int64) int64 {
	levels := db.Levels()
	sizes := make([]int64, len(levels))
	top := levels[0].Size + extra
	for i, l := range levels {
		sizes[i] = l.Size
		if l.IsBaseLevel && top > 0 {
			top += l.Size
		}
	}
	if !slices.Equal(sizes[1:], c.sizes) {
		c.sizes, c.deep = sizes[1:], largestBelowLevel0(db.Tables(), len(levels))
	}
	return max(top, c.deep)
}

func largestBelowLevel0(tables []badger.TableInfo, levelCount int) (largest int64) {
	levels := make([][]badger.TableInfo, levelCount)
	slices.SortFunc(tables, func(a, b badger.TableInfo) int { return y.CompareKeys(a.Left, b.Left) })
	for _, t := range tables {
		levels[t.Level] = append(levels[t.Level], t)
	}
	for level := 1; level+1 < levelCount; level++ {
		next := levels[level+1]
		for _, t := range levels[level] {
			// Badger extends the range to all versions of the first and last key.
			left, right := string(y.ParseKey(t.Left)), string(y.ParseKey(t.Right))
			size := int64(t.OnDiskSize)
			i := sort.Search(len(next), func(i int) bool { return string(y.ParseKey(next[i].Right)) >= left })
			for ; i < len(next) && string(y.ParseKey(next[i].Left)) <= right; i++ {
				size += int64(next[i].OnDiskSize)
			}
			largest = max(largest, size)
		}
	}
	return largest
}
