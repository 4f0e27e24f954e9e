package server

// These bounds of the request format apply regardless of a session's limits. The first three match
// Redis.
const (
	argsMax              = 1 << 20   // the arguments of one command
	bulkBytesMax         = 512 << 20 // one argument
	lineBytesMax         = 64 << 10  // an inline command or a length line
	unauthArgsMax        = 10
	unauthBulkBytesMax   = 16 << 10
	skipBytesMax         = 64 << 20 // a longer refused command closes the connection
	defaultBulkBytes     = 8 << 20
	defaultPipelineBytes = 1 << 20
)

// DefaultPipelineCommands is the default of Limits.PipelineCommands.
const DefaultPipelineCommands = 1024

// Limits bound what the client of a session may send. The server reads them before each batch. A
// zero field selects the default.
type Limits struct {
	// Unauthenticated limits a command to 10 arguments of 16 KiB, as in Redis. It also limits a
	// batch to one command, so that commands pipelined after AUTH get the right limits. The client
	// has Config.AuthTimeout to authenticate.
	Unauthenticated bool
	// KeepIdle disables Config.IdleTimeout, for example for a subscriber.
	KeepIdle bool
	// Closing ends the connection after the commands that have already arrived.
	Closing bool
	// Drain makes Shutdown refuse the commands that are on their way, until the client closes the connection or
	// drainTime has passed. It is for a client that changes the node after TRYAGAIN.
	Drain bool
	// BulkBytes is the maximum size of an argument. The default is 8 MiB and the upper bound 512
	// MiB. A larger argument is read and discarded, and its command has Refused set.
	BulkBytes int
	// BulkNamedBytes is the limit to quote in errors, if BulkBytes includes slack above a
	// documented limit.
	BulkNamedBytes int
	// RequestBytes is the maximum wire size of a command. The default is Config.MaxRequestBytes.
	RequestBytes int
	// PipelineCommands and PipelineBytes limit a batch. The defaults are 1,024 and 1 MiB. The
	// command that reaches PipelineBytes is part of the batch.
	PipelineCommands int
	PipelineBytes    int
}

// withDefaults applies the defaults and the hard bounds.
func (l Limits) withDefaults(requestBytes int) Limits {
	l.BulkBytes = bounded(l.BulkBytes, defaultBulkBytes, bulkBytesMax)
	if l.BulkNamedBytes <= 0 {
		l.BulkNamedBytes = l.BulkBytes
	}
	l.RequestBytes = bounded(l.RequestBytes, requestBytes, requestBytes)
	l.PipelineCommands = bounded(l.PipelineCommands, DefaultPipelineCommands, argsMax)
	l.PipelineBytes = bounded(l.PipelineBytes, defaultPipelineBytes, bulkBytesMax)
	if l.Unauthenticated {
		l.PipelineCommands = 1
	}
	return l
}

// bounded returns value, or the default if value is not positive, capped at bound.
func bounded(value, byDefault, bound int) int {
	if value <= 0 {
		value = byDefault
	}
	return min(value, bound)
}
