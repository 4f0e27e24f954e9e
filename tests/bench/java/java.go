// Package java measures the locks of Kahuna's Java library beside Curator's. The clients of a system run in one JVM, which
// stays warm between the rounds. Locks.java describes the protocol.
package java

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/recipe"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
	"kahuna/tests/framework"
)

// Workloads returns the recipes that Locks.java has.
func Workloads(clients int) []workload.Workload {
	return slices.DeleteFunc(workload.Recipes(clients), func(w workload.Workload) bool { return w.ID != recipe.Mutex && w.ID != recipe.OwnLock })
}

// driver is a running JVM.
type driver struct {
	nodes []string
	addr  string
	cmd   *exec.Cmd
	stdin io.Closer
}

// NewDriver compiles the program into dir, and starts it for the nodes of the named system.
func NewDriver(ctx context.Context, dir, name string, nodes []string) (workload.Driver, error) {
	classes, err := compile(ctx, dir)
	if err != nil {
		return nil, err
	}
	library := "kahuna"
	if name == system.ZooKeeper {
		library = "curator"
	}
	d := &driver{nodes: nodes, cmd: exec.Command("java", "-cp", classes+string(os.PathListSeparator)+classes+"/*", "Locks", library)}
	d.cmd.Stderr = os.Stderr
	if d.stdin, err = d.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.cmd.Start(); err != nil {
		return nil, err
	}
	var port int
	if _, err := fmt.Fscanln(out, &port); err != nil {
		return nil, fmt.Errorf("read the port of the JVM: %w (exit: %v)", err, d.Close())
	}
	d.addr = fmt.Sprint("127.0.0.1:", port)
	return d, nil
}

// compile returns the directory of the classes and their libraries. The compiler is also the program's linter.
func compile(ctx context.Context, dir string) (classes string, err error) {
	classes = filepath.Join(dir, "java")
	if _, err := os.Stat(filepath.Join(classes, "Locks.class")); err == nil {
		return classes, nil
	}
	const script = `mvn -B -q -f tests/bench/java dependency:copy-dependencies -DoutputDirectory="$0" -DmarkersDirectory="$0" &&
		javac -Xlint:all,-path,-classfile -Werror -cp "$0/*" -d "$0" -sourcepath clients/java/src/main/java tests/bench/java/Locks.java`
	cmd := exec.CommandContext(ctx, "sh", "-c", script, classes)
	if cmd.Dir, err = framework.Root(); err != nil {
		return "", err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compile Locks.java, which needs a JDK and Maven: %w\n%s", err, out)
	}
	return classes, nil
}

func (d *driver) Prepare(context.Context) error     { return nil }
func (d *driver) Supports(w workload.Workload) bool { return w.Kind == workload.Recipe }

func (d *driver) Close() error {
	d.stdin.Close()
	return d.cmd.Wait()
}

func (d *driver) Worker(ctx context.Context, w workload.Workload, n int) (load.Worker, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", d.addr)
	if err != nil {
		return nil, err
	}
	lock := w.ID
	if w.ID == recipe.OwnLock {
		lock = fmt.Sprint(w.ID, n)
	}
	client := &worker{Conn: conn, in: bufio.NewReader(conn)}
	fmt.Fprintln(conn, d.nodes[n%len(d.nodes)], lock) // The read reports a failure.
	if _, err := client.in.ReadByte(); err != nil {
		conn.Close()
		return nil, fmt.Errorf("the Java client has not connected: %w", err)
	}
	return client, nil
}

// worker counts the holds of one client.
type worker struct {
	net.Conn
	in      *bufio.Reader
	started bool
}

func (w *worker) Do(t *load.Tally) error {
	if !w.started {
		w.started = true
		fmt.Fprintln(w.Conn) // The read reports a failure.
	}
	_, err := w.in.ReadByte()
	if err == nil {
		t.Right()
	}
	return err
}
