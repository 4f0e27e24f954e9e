package framework

import (
	"net"
	"slices"
	"testing"
)

// The address of a server that has stopped is not assigned to a listener on port 0.
func TestFreeAddrsStayReserved(t *testing.T) {
	reserved, err := FreeAddrs(200)
	if err != nil {
		t.Fatal(err)
	}
	listen := func(addr string) string {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		return l.Addr().String()
	}
	for _, addr := range reserved {
		listen(addr)
	}
	for range 300 {
		if addr := listen("127.0.0.1:0"); slices.Contains(reserved, addr) {
			t.Fatalf("%s was assigned again", addr)
		}
	}
}
