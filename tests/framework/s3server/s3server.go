// Package s3server runs a real S3 server, SeaweedFS, on loopback ports.
package s3server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"kahuna/tests/framework"
)

// Program is the executable that Start needs on PATH.
const Program = "weed"

// The server has one bucket and one user.
const (
	Bucket    = "backups"
	AccessKey = "kahuna"
	SecretKey = "secret-of-the-test-server"
)

const identities = `{"identities": [{"name": "kahuna", "actions": ["Admin", "Read", "Write", "List"],
"credentials": [{"accessKey": "` + AccessKey + `", "secretKey": "` + SecretKey + `"}]}]}`

// startTimeout is long enough that a busy machine does not fail a test.
const startTimeout = 3 * time.Minute

// Server is a running S3 server.
type Server struct {
	Addr   string // HOST:PORT, which speaks plain HTTP
	Client *minio.Client

	process *framework.Process
	dir     string
}

// Start starts a server and waits until it stores objects. The caller must close it.
func Start() (*Server, error) {
	dir, err := os.MkdirTemp("", "kahuna-s3-")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir}
	if err = s.spawn(); err == nil {
		err = s.awaitReady()
	}
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		s.Close()
		return nil, fmt.Errorf("cannot start %s: %w\n%s", Program, err, log[max(0, len(log)-4<<10):])
	}
	return s, nil
}

func (s *Server) spawn() error {
	ports := []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"}
	addrs, err := framework.FreeAddrs(len(ports))
	if err = errors.Join(err, os.WriteFile(filepath.Join(s.dir, "s3.json"), []byte(identities), 0o600)); err != nil {
		return err
	}
	cmd := exec.Command(Program, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=32", "-volume.minFreeSpace=0",
		"-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock")
	for i, name := range ports {
		_, port, _ := net.SplitHostPort(addrs[i])
		cmd.Args = append(cmd.Args, "-"+name+"="+port)
	}
	cmd.Dir, s.Addr = s.dir, addrs[0]
	if s.process, err = framework.StartProcess(cmd, filepath.Join(s.dir, "log")); err != nil {
		return err
	}
	s.Client, err = minio.New(s.Addr, &minio.Options{Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Region: "us-east-1", MaxRetries: 1})
	return err
}

func (s *Server) awaitReady() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	for {
		_ = s.Client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{}) // It may exist from the last round.
		_, err := s.Client.PutObject(ctx, Bucket, "ready", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		if err == nil {
			// The first object makes the server create volumes, for which the second can wait over ten seconds.
			_, err = s.Client.PutObject(ctx, Bucket, "ready", strings.NewReader("y"), 1, minio.PutObjectOptions{})
			return err
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-s.process.Ended():
			return errors.New("the process exited")
		case <-ctx.Done():
			return err
		}
	}
}

// Close kills the server and removes its files.
func (s *Server) Close() {
	if s.process != nil {
		s.process.Kill()
	}
	os.RemoveAll(s.dir)
}
