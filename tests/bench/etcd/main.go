// Command etcd is the etcd version that the benchmark builds for comparison. It is a separate
// module, so that the etcd server's dependencies stay out of the others.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
