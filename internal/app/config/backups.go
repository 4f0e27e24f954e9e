package config

import (
	"errors"
	"fmt"
	"strings"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/target"
)

// encryptionKeyBytesMin is the length of the shortest backup-encryption-key.
const encryptionKeyBytesMin = 16

func backups(c *Config) []Setting {
	return []Setting{
		{Key: "backup-target", value: backupTarget(&c.BackupTarget), Agreement: SameWithTarget,
			Help: "Directory or s3://BUCKET/PREFIX for scheduled backups. Empty disables them. One of the nodes that " +
				"have a target makes each backup."},
		{Key: "backup-full-schedule", value: schedule(&c.BackupFullSchedule), Agreement: SameWithTarget,
			Help: "When to start a new chain with a full backup. The first backup is made at once."},
		{Key: "backup-incremental-schedule", value: schedule(&c.BackupIncrementalSchedule), Agreement: SameWithTarget,
			Help: "When to add an incremental backup to the newest chain. The cluster keeps the history since the " +
				"last backup, whatever history-retention-ms is."},
		{Key: "backup-keep-chains", value: integer(&c.BackupKeepChains, 0, 100000), Agreement: SameWithTarget,
			Help: "Number of full backups to keep in the target, each with its incremental backups. 0 keeps all."},
		{Key: "backup-encryption-key", value: secret(&c.BackupEncryptionKey), Agreement: SameValue,
			Help: "Random secret of at least 16 bytes. If it is set, the node encrypts and authenticates every backup " +
				"that it makes, and restoring needs the same secret."},
		{Key: "backup-encryption-key-alternate", value: secret(&c.BackupAlternateKey),
			Help: "Previous backup-encryption-key, with which restore and backup verify also decrypt."},
		{Key: "backup-s3-endpoint", value: plainText(&c.BackupS3.Endpoint, "an http or https URL, or empty"), Agreement: SameWithTarget,
			Help: "URL of the S3-compatible server, such as https://s3.eu-west-1.amazonaws.com. Required for S3."},
		{Key: "backup-s3-region", value: plainText(&c.BackupS3.Region, "a region, or empty"),
			Help: "Region of the bucket. If it is empty, the client asks the server."},
		{Key: "backup-s3-addressing", value: choice(&c.BackupS3.Addressing, target.AddressingAuto, target.AddressingPath, target.AddressingHost),
			Help: "Whether requests name the bucket in the path or in the host name. auto uses the host name for Amazon, Google and Alibaba."},
		{Key: "backup-s3-access-key", value: secret(&c.BackupS3.AccessKey),
			Help: "Access key ID for S3."},
		{Key: "backup-s3-secret-key", value: secret(&c.BackupS3.SecretKey),
			Help: "Secret access key for S3."},
		{Key: "backup-s3-session-token", value: secret(&c.BackupS3.SessionToken),
			Help: "Session token for S3, if the two keys are temporary."},
		{Key: "backup-s3-instance-credentials", value: boolean(&c.BackupS3.InstanceCredentials),
			Help: "Get the credentials for S3 from the AWS role of the machine, container or pod instead of the two keys."},
		{Key: "backup-s3-ca-file", value: filePath(&c.BackupS3.CAFile),
			Help: "CA certificates for verifying the S3 server (PEM). Empty selects the system's."},
	}
}

func anyText(string) bool { return true }

func plainText(p *string, what string) value { return stringValue{p: p, check: anyText, what: what} }

func backupTarget(p *string) value {
	return stringValue{p: p, check: anyText, what: "a directory, s3://BUCKET/PREFIX, or empty", clean: func(s string) (string, error) {
		if url := unquote(s); target.IsURL(url) {
			return url, nil // validateBackups checks it, without showing credentials.
		}
		if strings.HasPrefix(strings.ToLower(unquote(s)), "s3:") {
			return "", errors.New("an S3 URL has the form s3://BUCKET/PREFIX")
		}
		return CleanPath(s)
	}}
}

func schedule(p *string) value {
	return stringValue{p: p, check: anyText, what: "a cron line in UTC, @daily, @hourly, an interval such as 10m, or off",
		clean: func(s string) (string, error) {
			_, err := backup.ParseSchedule(unquote(s))
			return unquote(s), err
		}}
}

func (c *Config) validateBackups() error {
	if n := len(c.BackupEncryptionKey); n > 0 && n < encryptionKeyBytesMin {
		return fmt.Errorf("backup-encryption-key has %d bytes and needs at least %d; generate one with openssl rand -hex 32", n, encryptionKeyBytesMin)
	}
	if err := target.Validate(c.BackupTarget, c.BackupS3); err != nil {
		return fmt.Errorf("backup-target: %w", err)
	}
	return nil
}
