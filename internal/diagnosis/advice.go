package diagnosis

import "slices"

// advice says what helps against an alert. The order is how bad it is, the worst first.
type advice struct{ name, do string }

func all() []advice {
	return []advice{
		{"storage_failed", "replace the disk, and start the node with an empty directory: it gets its copies from the others. A node by itself: restore a backup"},
		{diskHangs, "look at the disk, and at the log of the kernel; the node recovers by itself once the disk answers. If the disk is lost: stop the node, and cachectl remove"},
		{noLeader, ""},
		{noMajority, "start the nodes again that do not answer"},
		{"not_a_member", "the message says why; to have the node back, start it with an empty directory"},
		{"replicas_differ", "keep all data directories, and start the nodes again that are down. To list the keys: cachectl compare. Write them anew from your own records"},
		{"replica_outvoted", "list the keys, and check them against your own records: cachectl compare. Then test the memory of the machine, keep its directory, and start the node with an empty one"},
		{"data_damaged", "look at the disk. If the alert stays and other nodes have copies of its shards, start the node with an empty directory; else keep the directory, and restore a backup"},
		{"master_key", "do not stop the node. Bring the key or its service back; if the key is lost, put a new one in its place, then: cachectl rotate-keys, and cachectl backup --verify"},
		{"replica_damaged", "start the other nodes again that have copies of the shard"},
		{"disk_space", "make room on the disk or delete data; writes resume by themselves. To take load off the node: add another one"},
		{"certificate_expires", "renew the certificate and replace its files: they are read again within a minute, without a restart"},
		{"certificate_unused", "put right files in their place, or bring their disk or provider back: the node asks again without a restart"},
		{"callback_hangs", "find out why the program cannot write its log or pass alerts on: a log collector, a disk or a receiver does not answer"},
		{nodeSilent, "start the node again; if it is gone for good: cachectl remove"},
		{linkDown, "look at routes, firewalls and switches between the two nodes"},
		{"link_mtu", "lower the MTU of the nodes to what the switches and tunnels between them carry, or let ICMP pass"},
		{"clock_offset", "set the clock right, and see that it stays so: chronyc tracking, or timedatectl"},
		{slowDisk, "look at the disk and at what else uses it; to take load off the node until then: cachectl drain --leaders-only"},
		{"slow_node", "it gives up its leaders by itself; send its callers to other nodes. After the repair: cachectl undrain"},
		{"apply_busy", "write in larger batches, or use faster processors; if processors are idle, more raft groups in a cluster: Admin().Regroup"},
		{"errors", "cachectl doctor or the log tell why; if callers are refused, there are more of them than the nodes can serve: add nodes"},
		{"disk_filling", "delete data, make room on the disk, or add a node"},
		{"replica_behind", "look at the disk, the processors and the network of the node"},
		{"writes_slow", "cachectl slow tells where the time goes; the disks and the network between the nodes come first"},
		{"reads_slow", "cachectl slow tells where the time goes; a node may lack processors, or memory for its caches"},
		{"leaders_move", "look at the network between the nodes, and at disks and processors that are busy"},
		{"unusual_latency", "look at what has changed: callers, their values, the disks"},
		{"unusual_rate", "look at what has changed among the callers"},
		{notServing, ""},
		{copiesSlow, "raise SnapshotBytesPerSec if that is the limit; else look at the disks, the processors and the network of the nodes that send and get copies"},
		{underReplicated, "add a node, or bring back the ones that are missing"},
		{"file_repaired", "keep jobs that remove or rotate files, such as logrotate, away from the data directory; if there are none, look at the disk. The alert ends after an hour"},
		{"replica_unchecked", "to compare now, or to learn why that fails: cachectl compare"},
		{"token_ends", "give the service another token: cachectl token. Then revoke this one: cachectl revoke"},
		{"watch_behind", "make the program that watches faster, have it watch less, or keep the changes for longer: Options.History"},
		{"backup_old", "look in the log for why backups fail, and make one now, with --roles if the automatic ones have them: cachectl backup --verify"},
		{"backup_keys", "once all nodes run the same version and answer, make a backup: cachectl backup; or give this one their keys: cachectl rekey"},
		{regroupWaits, "start the node that is named, or remove it for good: cachectl remove; nodes that were added get their part then"},
		{"options_ignored", "cachectl settings changes the cluster; or correct the options of the node"},
		{"audit_failed", "make the directory of the audit writable again"},
		{"versions_ahead", "nothing: it passes by itself; see that clocks are set right"},
		{hotKey, "spread what is under the key over several keys, keep it in the callers for a moment, or read it with consistency=stale"},
	}
}

// Advice says what helps against an alert; "" if its message has to do.
func Advice(name string) string {
	if i := rank(name); i < len(all()) {
		return all()[i].do
	}
	return ""
}

// rank orders names, the worst first. What is not known comes last.
func rank(name string) int {
	if i := slices.IndexFunc(all(), func(a advice) bool { return a.name == name }); i >= 0 {
		return i
	}
	return len(all())
}
