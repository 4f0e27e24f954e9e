package system

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// SetRetention sets the history retention of a Kahuna cluster.
func (i *Instance) SetRetention(d time.Duration) error {
	_, err := i.System.Credentials.call(i.Addrs[0], "CONFIG", "SET", "history-retention-ms", fmt.Sprint(d.Milliseconds()))
	return err
}

var safePointAge = regexp.MustCompile(`(?m)^kahuna_history_safe_point_age_seconds (\S+)$`)

// SafePointAge returns how far back a Kahuna cluster keeps its history.
func (i *Instance) SafePointAge(ctx context.Context) (time.Duration, error) {
	body, err := httpGet(ctx, i.metricsURL)
	if err != nil {
		return 0, err
	}
	match := safePointAge.FindStringSubmatch(body)
	if match == nil {
		return 0, errors.New("the metrics lack the age of the safe point")
	}
	seconds, err := strconv.ParseFloat(match[1], 64)
	return time.Duration(seconds * float64(time.Second)), err
}
