package base

// Link is the result of a node's attempt to open a new connection to another node. Nodes send it to each other as JSON.
type Link struct {
	To    string    `json:"to"`
	Cause LinkCause `json:"cause,omitempty"` // empty if the connection was opened
	Error string    `json:"error,omitempty"`
	// Heard is set if a probe from the other node arrived during a failed attempt, which shows that it is running.
	Heard bool `json:"heard,omitempty"`
}

// LinkCause is why a connection between two nodes could not be opened. A reader treats an unknown one as LinkFailed.
type LinkCause string

// The causes.
const (
	LinkNoDescriptors LinkCause = "no_descriptors" // the node that dials has no file descriptor left
	LinkNoName        LinkCause = "no_name"        // the host name does not resolve
	LinkOtherNode     LinkCause = "other_node"     // another node is at the address
	LinkOtherHost     LinkCause = "other_host"     // the certificate at the address does not list the host
	LinkUntrusted     LinkCause = "untrusted"      // the node that dials does not accept the other's certificate
	LinkRejected      LinkCause = "rejected"       // the other node does not accept the certificate of the one that dials
	LinkLargePackets  LinkCause = "large_packets"  // TCP connects, but large packets are lost
	LinkStalled       LinkCause = "stalled"        // TCP connects, but the handshake does not end
	LinkRefused       LinkCause = "refused"        // the port is closed, or a firewall rejects the connection
	LinkSilent        LinkCause = "silent"         // nothing responds
	LinkFailed        LinkCause = "failed"         // any other cause
)
