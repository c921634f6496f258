// Package diagnosis says what is wrong with a cluster, and what helps, from what its nodes say of
// themselves. It is pure: no clock, no network.
//
// No single node is believed about another. Each reports its attempts to connect to the others (Evidence), and a node counts as
// down only if none of them shows a sign of life, and the reports come from at least half of the nodes or its port is closed.
//
// One cause is one problem. What follows from another problem, such as the copies that are
// missing while a node is down, or the same alert on several nodes, is not listed beside it.
package diagnosis
