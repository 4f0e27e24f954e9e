package placement

import (
	"fmt"
	"slices"
	"strings"
)

// maxLeaderZones limits the length of State.LeaderZones.
const maxLeaderZones = 16

// ParseLeaderZones parses a comma-separated list of zones. An empty text is the empty list.
func ParseLeaderZones(text string) ([]string, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	zones := strings.SplitN(text, ",", maxLeaderZones+1)
	for i := range zones {
		zones[i] = strings.TrimSpace(zones[i])
	}
	return zones, checkLeaderZones(zones)
}

func checkLeaderZones(zones []string) error {
	if len(zones) > maxLeaderZones {
		return fmt.Errorf("the list has more than %d zones", maxLeaderZones)
	}
	for i, zone := range zones {
		if zone == "" || len(zone) > MaxTextBytes {
			return fmt.Errorf("zone %d of the list has %d bytes, want 1 to %d; give names separated by commas", i+1, len(zone), MaxTextBytes)
		}
		if slices.Contains(zones[:i], zone) {
			return fmt.Errorf("the list has the zone %q twice", zone)
		}
	}
	return nil
}
