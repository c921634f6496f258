package catalog

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// leaderZonesPrimary names the record of the zones that should lead. Releases up to 0.2.0 ignore it.
const leaderZonesPrimary = "leaderzones"

func leaderZonesKey() base.Key { return base.K(leaderZonesPrimary, "") }

func encodeLeaderZones(zones []string) []byte {
	return wire.AppendList([]byte{recordVersion}, zones, wire.AppendString)
}

func decodeLeaderZones(buf []byte) ([]string, error) {
	return decode("leader zones", buf, recordVersion, faultOfLeaderZones, func(r *wire.Reader) []string {
		return wire.ReadList(r, MaxNodes, 2, func(r *wire.Reader) string { return r.String(MaxZoneBytes) })
	})
}

// faultOfLeaderZones describes what is invalid about a list of leader zones, or returns "" if it is valid.
func faultOfLeaderZones(zones *[]string) string {
	if len(*zones) > MaxNodes {
		return fmt.Sprintf("%d leader zones, the maximum is %d", len(*zones), MaxNodes)
	}
	for i, zone := range *zones {
		if fault := wire.FaultOfText("leader zone", zone, 1, MaxZoneBytes); fault != "" {
			return fault
		}
		if slices.Contains((*zones)[:i], zone) {
			return fmt.Sprintf("leader zone %q is listed twice", zone)
		}
	}
	return ""
}

// LeaderZones returns the zones that should lead, most preferred first.
func (s *State) LeaderZones() []string { return s.leaderZones }

// ZoneRank returns the index of a node's zone in LeaderZones, or len(LeaderZones) if the zone is not listed.
func (s *State) ZoneRank(node string) int {
	record, _ := s.Node(node)
	if rank := slices.Index(s.leaderZones, record.Zone); rank >= 0 {
		return rank
	}
	return len(s.leaderZones)
}

// SetLeaderZones replaces the leader zones. The error wraps base.ErrInvalid for an unknown, empty or repeated zone.
func (s *State) SetLeaderZones(zones []string) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil || slices.Equal(zones, s.leaderZones) {
		return nil, err
	}
	if fault := faultOfLeaderZones(&zones); fault != "" {
		return nil, invalid("%s", fault)
	}
	known := s.zones()
	for _, zone := range zones {
		if !slices.Contains(known, zone) {
			return nil, invalid("no node is in zone %q; the nodes have the zones %q, set by Cluster.Zone (--zone)", zone, known)
		}
	}
	return s.change().put(leaderZonesKey(), encodeLeaderZones(zones)).done(), nil
}

// zones returns the zones of the members, sorted.
func (s *State) zones() (zones []string) {
	for _, n := range s.Members() {
		if n.Zone != "" {
			zones = append(zones, n.Zone)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}
