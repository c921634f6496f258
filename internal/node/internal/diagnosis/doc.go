// Package diagnosis derives the problems of a cluster, and advice for each, from the reports of its nodes. It is pure: it uses no
// clock and no network.
//
// No single node is trusted about the state of another. Each node reports its attempts to connect to the others (Evidence). A node
// counts as down only if none of those attempts shows a sign of life, and either at least half of the nodes have reported or its
// port is closed.
//
// Each cause is listed as one problem. Consequences of another problem, such as the replicas that are missing while a node is
// down, are not listed separately. Nor is the same alert from several nodes.
package diagnosis
