package system

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ZooKeeperJar is where Debian's package zookeeper installs the server.
const ZooKeeperJar = "/usr/share/java/zookeeper.jar"

// NewZooKeeper is a ZooKeeper in the given JVM. It syncs its log before each reply by default.
func NewZooKeeper(java, classPath string) System {
	const main = "org.apache.zookeeper."
	return System{Name: ZooKeeper, Program: java, ports: 3, peer: 1, election: 2, metrics: -1, probe: probeZooKeeper, configure: configureZooKeeper,
		version: []string{"-cp", classPath, main + "version.VersionInfoMain"},
		args: func(_ System, dir string, _ [][]string, _ int) []string {
			return []string{"-Xmx1g", "-cp", classPath, main + "server.quorum.QuorumPeerMain", filepath.Join(dir, "zoo.cfg")}
		}}
}

func configureZooKeeper(s System, dir string, nodes [][]string, n int) error {
	host, port, _ := strings.Cut(nodes[n][0], ":")
	lines := []string{"dataDir=" + dir, "clientPortAddress=" + host, "clientPort=" + port, "tickTime=2000", "initLimit=10", "syncLimit=5",
		"maxClientCnxns=0", "admin.enableServer=false"}
	for i, addrs := range nodes {
		_, election, _ := strings.Cut(addrs[2], ":")
		peer := s.peerAddr(addrs)
		if i == n {
			peer = addrs[s.peer] // A node listens on the address of its own entry.
		}
		lines = append(lines, fmt.Sprintf("server.%d=%s:%s", i+1, peer, election))
	}
	if s.LogVolume {
		lines = append(lines, "dataLogDir="+logVolumePath(dir))
	}
	if err := os.WriteFile(filepath.Join(dir, "myid"), fmt.Append(nil, n+1), 0o600); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "zoo.cfg"), []byte(strings.Join(lines, "\n")), 0o600)
}

// probeZooKeeper succeeds when the node is a leader or a follower.
func probeZooKeeper(_ context.Context, addr string) error {
	_, err := zooKeeperStatus(addr)
	return err
}

// zooKeeperStatus returns the reply to srvr. It fails unless the node is a leader or a follower.
func zooKeeperStatus(addr string) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, probeTimeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(probeTimeout)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return "", err
	}
	status, err := io.ReadAll(conn)
	if !strings.Contains(string(status), "Mode: ") {
		return "", fmt.Errorf("srvr returned %q, %v", status, err)
	}
	return string(status), nil
}

var lastZxid = regexp.MustCompile(`(?m)^Zxid: 0x([0-9a-f]+)$`)

// parseTransactions returns the number of transactions in the current epoch, which is the lower half of the last zxid.
func parseTransactions(status string) (n float64, ok bool) {
	match := lastZxid.FindStringSubmatch(status)
	if match == nil {
		return 0, false
	}
	zxid, err := strconv.ParseUint(match[1], 16, 64)
	return float64(uint32(zxid)), err == nil
}
