// Package config defines and loads the server's settings. The table in table.go is the source of
// the flags, the environment variables, the file's keys, the example file and the reference page.
//
// Flags override the environment, which overrides the file, which overrides the defaults. Every
// source yields text, which one parser per kind of value reads, so all sources accept the same forms.
// An empty environment variable counts as unset.
package config

import (
	"errors"
	"fmt"
	"time"
)

// Config holds all settings, validated. The zero value is not usable; use Default or Load. See
// table.go for the meaning of each field.
type Config struct {
	File            string // path of the settings file, if any
	DataDir         string
	NodeName        string
	Join            []string
	BootstrapExpect int
	// MemoryBytesMax is 0, which means no budget, only if Sources.MemoryBytes was 0 too.
	MemoryBytesMax int64

	Listen        string
	ClusterListen string
	PeerListen    string
	AdminListen   string
	Console       bool
	PprofRemote   bool

	RequirePass    string
	ProtectedMode  bool
	ListenTLS      bool
	AdminTLS       bool
	ClusterTLS     bool
	TLSCertFile    string
	TLSKeyFile     string
	TLSCACertFile  string
	TLSAuthClients string // no, optional or yes

	LogLevel  string // debug, info, warn or error
	LogFormat string // text or json

	ClientsMax           int
	IdleTimeout          time.Duration
	WriteTimeout         time.Duration
	RequestTimeout       time.Duration
	ElectionTimeout      time.Duration
	ReplicaStaleness     time.Duration
	ShutdownTimeout      time.Duration
	RequestBytesMax      int64
	OutputBufferBytesMax int64
	PushBufferBytesMax   int64
	SubscriptionsMax     int
	TrackedKeysMax       int // across all connections
	NotifyKeyspaceEvents string
	InputBytesMax        int64 // across all connections
	ReplyBytesMax        int64
	PipelineCommandsMax  int
	MultiCommandsMax     int
	MultiBytesMax        int64
	WatchesMax           int

	TransactionsMax       int // interactive transactions on this node
	TransactionTimeoutMax time.Duration
	TransactionBytesMax   int64
	TransactionRecord     time.Duration

	NameBytesMax       int
	ValueBytesMax      int64
	LockTTLMax         time.Duration
	LockWaitMax        time.Duration
	LockWaitersMax     int
	WaitersMax         int // across all locks that the node leads
	SequenceIdemWindow time.Duration
	ChangesRecentBytes int64 // has no effect

	ScriptBytesMax        int
	ScriptStepsMax        int64
	ScriptTimeMax         time.Duration
	ScriptMemoryBytesMax  int64
	ScriptsMemoryBytesMax int64
	ScriptsCacheBytesMax  int64

	AdvertiseHost        string
	AdvertisePort        int
	AdvertiseClusterPort int
	AdvertisePeerPort    int

	Zone              string
	Replication       int
	UpgradeFinalize   string
	NodeDeadAfter     time.Duration
	SplitOps          int // per second
	SplitBytes        int64
	MergeAfter        time.Duration
	CheckInterval     time.Duration
	CopyBytes         int64 // per second
	ReplicaChangesMax int
	ClusterSecretFile string
	PeerTLSCertFile   string
	PeerTLSKeyFile    string
	PeerTLSCAFile     string

	Partitions    int
	QueueOpsMax   int // per partition
	QueueBytesMax int64
	ClockBound    time.Duration
	ClockJumpMax  time.Duration

	HistoryBytesMax     int64
	HistoryRetention    time.Duration
	HistoryCollectRate  int // versions per second
	HistoryHoldsMax     int
	HistoryUserHoldsMax int
	HistoryHoldTTLMax   time.Duration

	BackupTarget              string
	BackupFullSchedule        string
	BackupIncrementalSchedule string
	BackupKeepChains          int
	BackupEncryptionKey       string

	BackupS3Endpoint            string
	BackupS3Region              string
	BackupS3AccessKey           string
	BackupS3SecretKey           string
	BackupS3InstanceCredentials bool
	BackupS3CAFile              string

	MemtableBytes      int64
	BlockCacheBytes    int64
	LogSegmentBytes    int64
	CheckpointInterval time.Duration
	BusyPoll           bool
	DiskReserveBytes   int64
}

// Default returns the default configuration.
func Default() *Config {
	c := new(Config)
	table(c)
	return c
}

// requestOverheadBytes covers a command's name, options and framing in addition to one key and one
// value.
const requestOverheadBytes = 4096

// validate checks constraints between settings. Single values were checked when they were parsed.
func (c *Config) validate() error {
	if least := c.ValueBytesMax + int64(c.NameBytesMax) + requestOverheadBytes; c.RequestBytesMax < least {
		return fmt.Errorf("request-bytes-max = %d: must be at least %d, so that one name and one value of the largest size "+
			"(name-bytes-max = %d, value-bytes-max = %d) fit", c.RequestBytesMax, least, c.NameBytesMax, c.ValueBytesMax)
	}
	if c.QueueBytesMax < c.RequestBytesMax {
		return fmt.Errorf("queue-bytes-max = %d: must be at least request-bytes-max = %d, so that the largest command can be queued",
			c.QueueBytesMax, c.RequestBytesMax)
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		return fmt.Errorf("bootstrap-expect = %d: needs join, with the peer addresses of all nodes", c.BootstrapExpect)
	}
	if err := c.validateBackups(); err != nil {
		return err
	}
	return c.validateTLS()
}

// Values of tls-auth-clients.
const (
	TLSClientsNo       = "no"
	TLSClientsOptional = "optional"
	TLSClientsYes      = "yes"
)

// ServesTLS reports whether any listener uses tls-cert-file.
func (c *Config) ServesTLS() bool { return c.ListenTLS || c.ClusterTLS || c.AdminTLS }

func (c *Config) validateTLS() error {
	if c.ServesTLS() {
		if c.TLSCertFile == "" || c.TLSKeyFile == "" {
			return errors.New("listen-tls, cluster-listen-tls and admin-listen-tls need tls-cert-file and tls-key-file")
		}
	}
	if c.TLSAuthClients != TLSClientsNo && c.TLSCACertFile == "" {
		return fmt.Errorf("tls-auth-clients = %q: needs tls-ca-cert-file to verify client certificates", c.TLSAuthClients)
	}
	return nil
}
