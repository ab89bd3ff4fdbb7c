// The server of etcd, in the version that go.mod requires. `go install` cannot build etcd's own main package, because
// its module has replace directives.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
