package slowness

import "fmt"

// cause is why a node is slow. It is also the suffix of the alert's name.
type cause string

const (
	causeDisk    cause = "disk"
	causeNetwork cause = "network"
	causeMTU     cause = "mtu"
	causePauses  cause = "pauses"
)

const (
	alertSlowNode = "slow_node:"
	// alertLinkMTU, followed by a peer's ID, is raised when large messages are lost and neither node is clearly at fault.
	alertLinkMTU = "link_mtu:"
)

func (c cause) message() string {
	switch c {
	case causeDisk:
		return fmt.Sprintf("disk syncs or reads on this node often took %v or more, unlike on other nodes; check its disk", lateSync)
	case causeNetwork:
		return fmt.Sprintf("round trips from this node often took %v or more, unlike from other nodes; check its bandwidth and packet loss", lateAnswer)
	case causePauses:
		return fmt.Sprintf("this node often paused for %v or more, unlike other nodes; check its CPU load, CPU limits and swapping", lateStart)
	default:
		return "large messages to or from this node were lost while small ones arrived; check the MTU of its interface, switch and tunnel"
	}
}

// alerts returns the messages of the alerts that are due, by name.
func (j *judge) alerts() map[string]string {
	due := map[string]string{}
	if j.cause != "" {
		due[alertSlowNode+string(j.cause)] = j.cause.message()
	}
	for peer, l := range j.links {
		if blamed := j.cause == causeMTU || l.peerLoses && j.score.lost == 0; l.lost >= alwaysLost && !blamed {
			due[alertLinkMTU+peer] = fmt.Sprintf("large messages between this node and %s are lost while small ones arrive", peer)
		}
	}
	return due
}
