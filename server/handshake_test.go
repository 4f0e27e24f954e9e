package server

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/cpugate"
)

func TestHandshakeHoldsATurnOnlyWhileItComputes(t *testing.T) {
	config := &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}, SessionTicketsDisabled: true}
	synctest.Test(t, func(t *testing.T) {
		gate := cpugate.New(1)
		near, far := net.Pipe()
		defer near.Close()
		defer far.Close()
		ended := make(chan error, 1)
		go func() { ended <- shakeHands(t.Context(), tls.Server(&handshakeConn{Conn: far}, config), gate) }()

		// The client pauses in mid-handshake, and another user takes the place for a second.
		pause := func(tls.ConnectionState) error {
			synctest.Wait()
			turn, free := gate.TryEnter(t.Context())
			if !free {
				t.Error("the handshake holds its turn while it waits for the client")
			}
			time.AfterFunc(time.Second, turn.Leave)
			return nil
		}
		if err := tls.Client(near, &tls.Config{InsecureSkipVerify: true, VerifyConnection: pause}).Handshake(); err != nil {
			t.Fatal(err)
		}
		err := <-ended
		_, free := gate.TryEnter(t.Context())
		if waited := gate.Usage()[cpugate.Handshakes].Waited; err != nil || !free || waited < time.Second {
			t.Errorf("error %v after a wait of %v; the place is free: %v", err, waited, free)
		}
	})
}

func TestAnsweredHandshakeGoesBeforeNewOnes(t *testing.T) {
	config := &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}, SessionTicketsDisabled: true}
	synctest.Test(t, func(t *testing.T) {
		gate := cpugate.New(1)
		near, far := net.Pipe()
		defer near.Close()
		defer far.Close()
		var crowd sync.WaitGroup
		defer crowd.Wait()
		arrive := func(tls.ConnectionState) error {
			for range 100 {
				crowd.Go(func() {
					turn, _ := gate.Enter(cpugate.WithUser(t.Context(), cpugate.Handshakes), 0)
					time.Sleep(10 * time.Millisecond)
					turn.Leave()
				})
			}
			synctest.Wait()
			return nil
		}
		go tls.Client(near, &tls.Config{InsecureSkipVerify: true, VerifyConnection: arrive}).Handshake()
		began := time.Now()
		if err := shakeHands(t.Context(), tls.Server(&handshakeConn{Conn: far}, config), gate); err != nil || time.Since(began) > 50*time.Millisecond {
			t.Errorf("the handshake ended after %v with %v", time.Since(began), err)
		}
	})
}
