package daemon

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/stats"
)

func TestUsageByUser(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER heavy on nopass +@all ~*", "ACL SETUSER a:b,c on nopass +@all -@admin ~*")
		light := s.keep(0, "AUTH a:b,c x")
		time.Sleep(30 * time.Second) // The commands so far leave the report.
		for i := range 3 {
			c := s.keep(i, "AUTH heavy x")
			for range 10 {
				c.do("SET k " + strings.Repeat("v", 1000))
			}
		}
		if got := plain(light.do("INFO users")); !strings.HasPrefix(got, "# Users user_a%3Ab%2Cc:connections=1,") || strings.Contains(got, "heavy") {
			t.Errorf("a user who is no administrator sees %q", got)
		}
		var report health.Report
		if err := json.Unmarshal([]byte(admin.do("CLUSTER STATUS").Text), &report); err != nil {
			t.Fatal(err)
		}
		if u := report.Users[0]; u.Name != "heavy" || u.Connections != 3 || u.BytesIn < 100*u.BytesOut || u.BytesOut == 0 || u.Commands == 0 {
			t.Errorf("the users are %+v", report.Users)
		}

		s.expect(0, "WRONGPASS", "AUTH unknown x")
		for i := range stats.LabelledUsersMax {
			s.keep(0, fmt.Sprintf("ACL SETUSER u%d on nopass", i), fmt.Sprintf("AUTH u%d x", i))
		}
		registry := prometheus.NewRegistry()
		registry.MustRegister(s.servers[0].Collector())
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		connections := map[string]float64{}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == "kahuna_user_connections" {
					connections[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
				}
			}
		}
		if len(connections) != stats.LabelledUsersMax+1 || connections["other users"] != 3 || connections["heavy"] != 1 {
			t.Errorf("the connections are %v", connections)
		}
	})
}
