//go:build unix

package endtoend

import (
	"os"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/machinetest"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The tests on several machines prove nothing unless the machines are separate.
func TestMachinesAreSeparate(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	network := machinetest.NewNetwork(t)
	first, second := network.Add("machine-a"), network.Add("machine-b")
	first.Start(servertest.Binary(t, "server"), "--listen-address=0.0.0.0", "--auth=false").API()
	reaches := func(from *machinetest.Machine, host string) bool {
		return from.Command("curl", "-fsS", "--noproxy", "*", "--connect-timeout", "1", "http://"+host+":8080/healthz").Run() == nil
	}
	if !reaches(second, first.Name) || reaches(second, "localhost") {
		t.Error("the server must be reachable by its machine's name, and not on another machine's loopback address")
	}
	if got, want := second.Run("sh", "-c", "hostname; pwd"), second.Name+"\n"+second.Dir+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if hosts, _ := os.ReadFile("/etc/hosts"); strings.Contains(string(hosts), first.Name) {
		t.Errorf("the host knows the machines:\n%s", hosts)
	}
	second.SetHosts(first.Addr + " alias")
	if reaches(second, first.Name) || !reaches(second, "alias") {
		t.Error("SetHosts did not replace the names")
	}
	network.Run("ip", "link", "set", first.Port(), "down")
	if reaches(second, "alias") {
		t.Error("an unplugged machine is reachable")
	}
}
