// Package podtest runs Kubernetes manifests as real processes on one Linux host, with a controller that acts as Kubernetes does.
//
// It reads the arguments, probes, volumes, rollout strategy, anti-affinity and disruption budgets from the manifests, so a test
// checks the files that users apply. Package pods does the same in simulated time, without processes and TLS.
//
// Each pod has its own loopback address, and a free port stands in for each container port. Each container has a mount namespace,
// in which the names of headless Services resolve through /etc/hosts and no name server is asked. That needs unshare, and either
// root or user namespaces. A volume is a directory. Only the first container of a pod runs.
//
// A typical test calls [Start], then operations such as [Cluster.RollOut], and meanwhile sends requests to [Cluster.Endpoints].
// The test fails if a container exits without being told to, exits with an error, or outlasts its grace period, unless
// [Cluster.RestartOnExit] allows that.
//
// Cluster.mu protects all state of the cluster, its workloads and its pods. It is not held while waiting.
package podtest
