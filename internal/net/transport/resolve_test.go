package transport

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestPinnedAddresses(t *testing.T) {
	ip := netip.MustParseAddr
	if got := fmt.Sprint(pin("db", "7", []netip.Addr{ip("127.0.0.2"), ip("127.0.0.2")})); got != "[[db:7]]" {
		t.Errorf("one address: %s", got)
	}
	families := pin("db", "7", []netip.Addr{ip("::1"), ip("127.0.0.3"), ip("127.0.0.2")})
	if got := fmt.Sprint(families); got != "[[db/127.0.0.2:7 db/127.0.0.3:7] [db/[::1]:7]]" {
		t.Fatalf("several addresses: %s", got)
	}
	if dial, host := splitPinned(families[1][0]); dial != "[::1]:7" || host != "db" {
		t.Errorf("dials %s and verifies %s", dial, host)
	}
}
