// Package pods checks, in simulated time, that an application which embeds the cache can run as a Kubernetes Deployment.
//
// A simulated controller acts as Kubernetes does. It rolls out, evicts under a disruption budget, deletes several pods at once,
// scales, restarts containers on their volume, kills pods after the grace period, pauses pods and loses machines. No operator
// intervenes. Payments with request IDs run throughout. The tests check three rules:
//
//  1. With replicas on volumes, pods without replicas may come and go freely.
//  2. With replicas on transient pods, quorum and writes survive if the Deployment asks for at least ReplicationFactor pods,
//     each Leave ends within its grace period, and each loss is repaired before the next.
//  3. No pod weakens the encryption, the audit log or the retention of request IDs. No pod needs an operator to rejoin after the
//     nodes with the data were restored or recreated. If an archive has data, new pods with replicas refuse to start until it is
//     restored. Neither growing data nor a rollout of the StatefulSet makes Kubernetes stop a second pod with replicas.
//
// In every test, the account totals are exact, and the membership and the alerts return to normal.
package pods
