// Package sites tests deployments that span several sites: leader zones in simulated time, and a standby with real servers
// and clients. It has only tests.
package sites
