// Package pods checks, in simulated time, that an application which embeds the cache can run as a Kubernetes Deployment.
//
// A controller acts as Kubernetes does. It rolls out, evicts under a disruption budget, deletes several pods at once, scales,
// restarts containers on their volume, kills after the grace period, pauses pods and loses machines. No operator helps.
// Payments with request IDs run throughout. The tests check three rules:
//
//  1. With replicas on volumes, pods without replicas may come and go freely.
//  2. With replicas on transient pods, quorum and writes survive if the Deployment asks for at least ReplicationFactor pods,
//     each Leave ends within its grace period, and each loss is repaired before the next.
//  3. No pod weakens the encryption, the audit log or the retention of request IDs, and no pod needs an operator to come back after
//     its storage was restored or recreated. Beside an archive, new pods with replicas refuse to start until it is restored.
//     Neither growing data nor a rollout of the StatefulSet makes Kubernetes stop a second pod with replicas.
//
// Under all, the totals are exact, and members and alerts return to normal.
package pods
