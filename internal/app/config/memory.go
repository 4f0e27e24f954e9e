package config

// Budgets between which the defaults of the settings in scaledSettings grow linearly.
const (
	smallBudget = 256 * mib
	largeBudget = 2 * gib
)

// scaled returns the value for a budget: small up to smallBudget, and large from largeBudget.
func scaled[T int | int64](budget int64, small, large T) T {
	const steps = (largeBudget - smallBudget) / mib
	step := min(max(budget-smallBudget, 0)/mib, steps)
	return small + T(int64(large-small)*step/steps)
}

// scale lowers the defaults in c to fit a memory budget. It must run before the settings that the
// operator gave are applied. docs/operations/sizing.md lists the values.
func (c *Config) scale(budget int64) {
	lower := func(field *int64, small int64) { *field = scaled(budget, small, *field) }
	lower(&c.MemtableBytes, 8*mib)
	lower(&c.RequestBytesMax, 8*mib)
	lower(&c.InputBytesMax, 96*mib)
	lower(&c.ReplyBytesMax, 16*mib)
	lower(&c.PushBufferBytesMax, 8*mib)
	lower(&c.MultiBytesMax, 16*mib)
	lower(&c.TransactionBytesMax, 16*mib)
	lower(&c.QueueBytesMax, 16*mib)
	lower(&c.ScriptMemoryBytesMax, 24*mib)
	lower(&c.ScriptsMemoryBytesMax, 32*mib)
	lower(&c.ScriptsCacheBytesMax, 4*mib)
	c.ClientsMax = scaled(budget, 2000, c.ClientsMax)
	c.TrackedKeysMax = scaled(budget, 30_000, c.TrackedKeysMax)
	c.WaitersMax = scaled(budget, 10_000, c.WaitersMax)
}

// raiseDependents raises the scaled defaults that must not be below a setting that the operator
// gave. unscaled holds the same settings on top of the unscaled defaults, so a field that differs
// was not given.
func (c *Config) raiseDependents(unscaled *Config) {
	raise := func(field *int64, most, least int64) { *field = max(*field, min(most, least)) }
	raise(&c.QueueBytesMax, unscaled.QueueBytesMax, c.RequestBytesMax)
	raise(&c.InputBytesMax, unscaled.InputBytesMax, 4*c.RequestBytesMax)
	raise(&c.ScriptsMemoryBytesMax, unscaled.ScriptsMemoryBytesMax, c.ScriptMemoryBytesMax)
}

// Lowered returns the settings that have a default which the memory budget has lowered.
func (c *Config) Lowered() (lowered []Value) {
	if c.MemoryBytesMax == 0 {
		return nil
	}
	scaled := Default()
	scaled.scale(c.MemoryBytesMax)
	unscaledValues, scaledValues := Default().Values(), scaled.Values()
	for i, v := range c.Values() {
		if v == scaledValues[i] && v != unscaledValues[i] {
			lowered = append(lowered, v)
		}
	}
	return lowered
}
