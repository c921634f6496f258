package slowness

import "time"

const (
	// lateAnswer is above the round trips that a cluster is made for, and below the 200 ms that a lost packet costs.
	lateAnswer = 150 * time.Millisecond
	// lateSync is the mean time of the syncs in a round from which on the round is late.
	lateSync = 100 * time.Millisecond
	// lateReads is the same for the sum of the slow reads: half of a round.
	lateReads = alertInterval / 2
	// lateStart is by how much a round begins too late in a process that stands still. Its probes run between the pauses, and miss them.
	lateStart = 100 * time.Millisecond
	// oftenLate is more rounds than a single pause of a process makes late; seldomLate is as many as a sound node may have.
	oftenLate, seldomLate = 10, 2
	// oftenLost is more long messages in a row than a partition, or connections that a firewall has forgotten, can lose.
	oftenLost = 3
	// alwaysLost leaves a peer the time to find that the fault is its own.
	alwaysLost = 2 * oftenLost
	// A node stays slow for firstHold after the last sign of that. A node may be slow only under the load of a leader, so each relapse
	// within maxHold makes the hold four times as long.
	firstHold, maxHold = time.Minute, 16 * time.Minute
)

// probe is the result of a question to a peer.
type probe struct {
	peer     string
	answered bool
	took     time.Duration
	score    score
	// The long message has come back, or was sent and has not. Both are false if it was not sent.
	echoed, lost bool
}

// link is how the probes of one peer have gone.
type link struct {
	late history
	// Since the last echo, up to alwaysLost: the rounds, and the long messages that were lost.
	rounds, lost uint8
	peerLoses    bool // with its other peer too, by its last answer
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

// round is what a node has measured at one time.
type round struct {
	at      time.Time
	probes  [2]probe
	sync    time.Duration // the mean since the round before; 0 if there was none
	reads   time.Duration // that slow reads have taken since the round before
	overdue time.Duration // at its beginning
}

// judge decides from rounds whether a node is slow. It has no clock, disk or network.
type judge struct {
	links        map[string]link // to the peers of the last round
	disk, pauses history
	score        score

	cause cause // "" unless the node is slow
	hold  time.Duration
	until time.Time // when the hold ends, or has ended
}

// observe takes in a round.
func (j *judge) observe(r round) {
	a, b := r.probes[0], r.probes[1]
	toA, toB := j.links[a.peer].add(a), j.links[b.peer].add(b)
	j.links, j.disk = map[string]link{a.peer: toA, b.peer: toB}, j.disk.add(r.sync >= lateSync || r.reads >= lateReads)
	j.pauses = j.pauses.add(r.overdue >= lateStart)
	j.score = score{network: min(toA.late.count(), toB.late.count()), disk: j.disk.count(), pauses: j.pauses.count()}
	// The long requests of callers may keep one peer from answering at all.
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
