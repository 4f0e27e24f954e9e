package config

// MemoryBytesMin is the smallest memory budget.
const MemoryBytesMin = 128 * mib

// Between these budgets, the default of a setting grows linearly from Setting.small to its full value.
const (
	smallBudget = 256 * mib
	largeBudget = 2 * gib
)

// scaled returns the value for a budget: small up to smallBudget, and large from largeBudget.
func scaled(budget, small, large int64) int64 {
	const steps = (largeBudget - smallBudget) / mib
	step := min(max(budget-smallBudget, 0)/mib, steps)
	return small + (large-small)*step/steps
}

// scale lowers the settings that the operator has not given, to fit the memory budget.
// docs/reference/resources.md lists the values.
func (c *Config) scale(settings []Setting) {
	for _, s := range settings {
		if s.small == 0 || c.Given(s.Key) {
			continue
		}
		v := s.value.(number)
		lower := max(scaled(c.MemoryBytes, s.small, v.get()), c.leastOf(s.Key))
		if lower < v.get() {
			v.set(lower)
			c.lowered = append(c.lowered, Value{s.Key, v.plain()})
		}
	}
}

// leastOf returns the value below which a setting would not fit one that precedes it in the table.
func (c *Config) leastOf(key string) int64 {
	switch key {
	case "queue-bytes-max":
		return int64(c.Server.MaxRequestBytes)
	case "input-bytes-max":
		return 4 * int64(c.Server.MaxRequestBytes)
	case "scripts-memory-bytes-max":
		return c.Scripts.MemoryBytes
	}
	return 0
}

// Lowered returns the settings that have a default which the memory budget has lowered.
func (c *Config) Lowered() []Value { return c.lowered }
