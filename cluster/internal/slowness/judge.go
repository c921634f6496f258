package slowness

import "time"

const (
	// lateAnswer is the round-trip time from which a probe is late. It is above the latencies that a cluster is designed for, and
	// below the 200 ms that a TCP retransmission costs.
	lateAnswer = 150 * time.Millisecond
	// lateSync is the mean sync duration from which a round is late.
	lateSync = 100 * time.Millisecond
	// lateReads is the total duration of slow reads from which a round is late: half of a round's interval.
	lateReads = alertInterval / 2
	// lateStart is the delay of a round's start that indicates a process pause. Probes cannot detect pauses, since they run
	// between them.
	lateStart = 100 * time.Millisecond
	// oftenLate is the number of late rounds that makes a score bad, and is more than a single process pause causes.
	// seldomLate is the number that a healthy node may have.
	oftenLate, seldomLate = 10, 2
	// oftenLost is the number of consecutive lost long messages that indicates an MTU problem. A partition, or a firewall that has
	// dropped idle connections, loses fewer.
	oftenLost = 3
	// alwaysLost is the number at which alertLinkMTU is raised. It leaves the peer time to find that the fault is its own.
	alwaysLost = 2 * oftenLost
	// A node still counts as slow for a hold time after the last evidence, initially firstHold. It may be slow only under a
	// leader's load, so each relapse within maxHold quadruples the hold time, up to maxHold.
	firstHold, maxHold = time.Minute, 16 * time.Minute
)

// probe is the result of probing one peer.
type probe struct {
	peer     string
	answered bool
	took     time.Duration
	score    score
	// echoed means that the long message came back, and lost that it was sent but did not. Both are false if it was not sent.
	echoed, lost bool
}

// link summarizes the recent probes of one peer.
type link struct {
	late history
	// The number of rounds and of lost long messages since the last echo, each capped at alwaysLost.
	rounds, lost uint8
	peerLoses    bool // the peer's last score shows that it loses long messages with its own peers too
}

func (l link) add(p probe) link {
	l.late = l.late.add(p.answered && p.took >= lateAnswer)
	if l.rounds = min(l.rounds+1, alwaysLost); p.echoed {
		l.rounds, l.lost = 0, 0
	} else if p.lost {
		l.lost = min(l.lost+1, alwaysLost)
	}
	if p.answered {
		l.peerLoses = p.score.lost >= oftenLost
	}
	return l
}

// round holds the measurements of one round.
type round struct {
	at      time.Time
	probes  [2]probe
	sync    time.Duration // the mean Raft log sync duration since the previous round; 0 without syncs
	reads   time.Duration // the total duration of slow reads since the previous round
	overdue time.Duration // how late the round started
}

// judge decides from rounds whether a node is slow. It has no clock, disk or network.
type judge struct {
	links        map[string]link // by ID, for the peers of the last round
	disk, pauses history
	score        score

	cause cause // "" unless the node is slow
	hold  time.Duration
	until time.Time // when the hold ends, or has ended
}

// observe updates the score and the verdict with a round's measurements.
func (j *judge) observe(r round) {
	a, b := r.probes[0], r.probes[1]
	toA, toB := j.links[a.peer].add(a), j.links[b.peer].add(b)
	j.links, j.disk = map[string]link{a.peer: toA, b.peer: toB}, j.disk.add(r.sync >= lateSync || r.reads >= lateReads)
	j.pauses = j.pauses.add(r.overdue >= lateStart)
	j.score = score{network: min(toA.late.count(), toB.late.count()), disk: j.disk.count(), pauses: j.pauses.count()}
	// Losses to one peer suffice if neither has echoed, because callers' long requests may keep the other from answering at all.
	j.score.lost = min(max(toA.lost, toB.lost), toA.rounds, toB.rounds)

	held := r.at.Before(j.until)
	cause := j.compare(a, b)
	switch {
	case cause == "" && !held:
		j.cause = ""
	case cause != "":
		if !held && r.at.Sub(j.until) > maxHold {
			j.hold = firstHold
		} else if !held {
			j.hold = min(4*j.hold, maxHold)
		}
		j.cause, j.until = cause, r.at.Add(j.hold)
	}
}

// compare returns why this node is slower than two peers; "" if it is not, or that is unknown.
func (j *judge) compare(a, b probe) cause {
	switch {
	case j.score.lost >= oftenLost && (a.lost || b.lost) && max(a.score.lost, b.score.lost) == 0:
		return causeMTU
	case !a.answered || !b.answered:
	case j.score.pauses >= oftenLate && max(a.score.pauses, b.score.pauses) <= seldomLate:
		return causePauses
	case j.score.disk >= oftenLate && max(a.score.disk, b.score.disk) <= seldomLate:
		return causeDisk
	case j.score.network >= oftenLate && max(a.score.network, b.score.network) <= seldomLate:
		return causeNetwork
	}
	return ""
}

// isCalm reports whether none of the last rounds was late.
func (j *judge) isCalm() bool {
	for _, l := range j.links {
		if l.late != 0 || l.lost > 0 {
			return false
		}
	}
	return j.disk|j.pauses == 0 && j.cause == ""
}
