package floor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/tidwall/redcon"

	"kahuna/tests/bench/hist"
)

// answerClients is the number of clients of the no-op server, as in most workloads.
const answerClients = 50

// measureAnswers sends SETs to a no-op server in this process. The result is an upper bound for any
// RESP server.
func measureAnswers(ctx context.Context, d time.Duration) (Figure, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return Figure{}, err
	}
	server := redcon.NewServer(l.Addr().String(), func(c redcon.Conn, _ redcon.Command) { c.WriteString("OK") }, nil, nil)
	var serving, asking sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // always returns an error
	defer serving.Wait()
	defer server.Close()

	hists, errs := make([]hist.Histogram, answerClients), make([]error, answerClients)
	began := time.Now()
	for i := range answerClients {
		asking.Go(func() { errs[i] = ask(ctx, d, l.Addr().String(), &hists[i]) })
	}
	asking.Wait()
	var all hist.Histogram
	for i := range hists {
		all.Merge(&hists[i])
	}
	return figure(&all, time.Since(began)), errors.Join(errs...)
}

// ask runs one client.
func ask(ctx context.Context, d time.Duration, addr string, h *hist.Histogram) error {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer c.Close()
	request := redcon.AppendArray(nil, 3)
	for _, arg := range [][]byte{[]byte("SET"), []byte("key:00000001"), bytes.Repeat([]byte("x"), 128)} {
		request = redcon.AppendBulk(request, arg)
	}
	want := []byte("+OK\r\n")
	got := make([]byte, len(want))
	return record(ctx, d, h, func() error {
		if _, err := c.Write(request); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
			return fmt.Errorf("the server answers %q, %v", got, err)
		}
		return nil
	})
}
