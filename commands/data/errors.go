package data

// Fixed error replies. Those that Redis also has match it exactly.
const (
	errDecrement   = "ERR decrement would overflow"
	errExpireGTLT  = "ERR GT and LT options at the same time are not compatible"
	errExpireNX    = "ERR NX and XX, GT or LT options at the same time are not compatible"
	errNoFrequency = "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when " +
		"switching between policies at runtime LRU and LFU data will take some time to adjust."
	errNotFinite  = "ERR value is NaN or Infinity"
	errOffset     = "ERR offset is out of range"
	errSameObject = "ERR source and destination objects are the same"
)
