// Counter checks that go-redis and rueidis lose and repeat no increment in Sentinel mode. It also reports the
// increments that go-redis repeats at its default settings.
// See tests/compat/failover_test.go for the arguments and the protocol.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

func main() {
	ctx := context.Background()
	sentinels := strings.Split(os.Args[5], ",")

	goRedis := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "kahuna", SentinelAddrs: sentinels, MaxRetries: -1})
	go count("go-redis", func(key string) (int64, error) { return goRedis.Incr(ctx, key).Result() })

	defaults := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "kahuna", SentinelAddrs: sentinels})
	for i := range 4 {
		go reportDoubled(ctx, defaults, fmt.Sprint("go-redis-defaults:", i))
	}

	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: sentinels, Sentinel: rueidis.SentinelOption{MasterSet: "kahuna"}})
	if err != nil {
		log.Fatalf("rueidis cannot connect through the Sentinels %v: %v", sentinels, err)
	}
	go count("rueidis", func(key string) (int64, error) { return client.Do(ctx, client.B().Incr().Key(key).Build()).AsInt64() })

	fmt.Println("kill")
	io.Copy(io.Discard, os.Stdin)
}

// count increments the key with the library's name until the program exits.
func count(library string, increment func(key string) (int64, error)) {
	var last int64
	for attempt := int64(1); ; attempt++ {
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		value, err := increment(library)
		if err != nil {
			fmt.Println("error", library, err)
			continue
		}
		if value <= last || value > attempt {
			log.Fatalf("%s: attempt %d returned %d after %d", library, attempt, value, last)
		}
		last = value
		fmt.Println("ok", library, began.UnixMilli())
	}
}

// reportDoubled increments a key until the program exits, and reports each call that has counted more than once. It
// hardly pauses, so that a write is running at most moments.
func reportDoubled(ctx context.Context, client *redis.Client, key string) {
	const name = "go-redis-defaults"
	var last int64 // 0 if it is unknown
	for ; ; time.Sleep(time.Millisecond) {
		began := time.Now()
		value, err := client.Incr(ctx, key).Result()
		if err != nil {
			fmt.Println("error", name, err)
			last = 0
			time.Sleep(100 * time.Millisecond)
			continue
		}
		if last != 0 && value > last+1 {
			fmt.Println("doubled", name)
		}
		last = value
		fmt.Println("ok", name, began.UnixMilli())
	}
}
