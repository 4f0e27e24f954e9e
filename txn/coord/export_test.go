package coord

// ShareFirstWrites makes the direct commits whose first write is to one of the keys behave as if
// another were running, so that their primary's part runs last.
func (c *Coordinator) ShareFirstWrites(keys ...string) {
	for _, key := range keys {
		c.firstWrites.add([][]byte{[]byte(key)}, 1)
	}
}
