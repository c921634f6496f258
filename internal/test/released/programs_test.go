package released

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The server, cachectl and peers check their own flags.
func TestReleasedFlagsOfExamples(t *testing.T) {
	testkit.CITier(t)
	for command, flags := range map[string]string{
		"bank":        `accounts archive for merchant nodes processes read-leases report shards`,
		"quickstart":  `dir`,
		"readthrough": `for`,
		"payments": `api cluster dir drain-delay expect leave-timeout no-replicas node-id peers probes tls-ca tls-cert tls-key
			tls-server-name transient zone`,
		"loadgen": `accounts aged all-call arrivals beside clients cpuprofile dir dist for json key-bytes keys leader mix nodes
			plain-ids rate read-leases relaxed repeat rf shards timeout tls topology value-bytes warehouses warmup workload`,
		"loadgen scale": `accounts aged arrivals clients cpu dir dist for json key-bytes keys mix nodes only plain-ids rate
			read-leases repeat rf shards timeout tls together value-bytes warehouses warmup workload`,
		"loadgen size": `accounts aged arrivals clients dir dist for json key-bytes keys mix nodes plain-ids rate read-leases
			repeat rf shards steps timeout tls value-bytes warehouses warmup workload`,
		"loadgen workloads": `accounts arrivals clients dir for include json key-bytes keys nodes only plain-ids rate read-leases
			repeat rf shards timeout tls value-bytes warehouses warmup`,
		"loadgen failover": `dir for json kill read-leases repeat tls`,
		"loadgen latency": `accounts aged arrivals clients dir dist for json key-bytes keys mix plain-ids rate read-leases repeat
			rf shards steps timeout tls value-bytes warehouses warmup workload`,
	} {
		words := strings.Fields(command + " -h")
		help, err := exec.Command(servertest.Binary(t, words[0]), words[1:]...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", command, err, help)
		}
		for name := range strings.FieldsSeq(flags) {
			if !regexp.MustCompile(`(?m)^ +--?` + name + `\s`).Match(help) {
				t.Errorf("%s has lost -%s", command, name)
			}
		}
	}
}
