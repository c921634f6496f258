package reads

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/replication/internal/transport"
)

// leaderTerm is what a leader knows for the rest of its term once raft has run a ReadIndex in it:
// that its replica has applied all entries of earlier terms, and which replicas vote.
//
// The voters may be out of date by one change: only the leader changes them, one replica at a time, and it forgets its leaderTerm
// before and after each change. A majority of the voters before a change and a majority of those after it have a voter in common
// (Ongaro's dissertation, section 4.1), which is enough here.
type leaderTerm struct {
	replica, term uint64
	voters        []transport.Member
}

func majority(voters []transport.Member) int { return len(voters)/2 + 1 }

func isVoter(voters []transport.Member, replica uint64) bool {
	return slices.ContainsFunc(voters, func(v transport.Member) bool { return v.Replica == replica })
}

// Voters returns the voters of the group if replica r is known to lead it in a term, with all entries
// of earlier terms applied; else nil.
func (g *Group) Voters(r *GroupReplica, term uint64) []transport.Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.term.replica != r.ID || g.term.term != term {
		return nil
	}
	return g.term.voters
}

// ChangeVoters runs fn, which changes the members of the group.
func (g *Group) ChangeVoters(fn func() error) error {
	forget := func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.term = leaderTerm{}
		g.voterChanges++
	}
	forget()
	defer forget()
	return fn()
}

// learnTerm looks up the leaderTerm of this node's replica in the background, if it leads.
func (g *Group) learnTerm(r *GroupReplica) {
	leader, term := g.node.Engine.Leader(g.ID)
	if leader != r.ID || g.Voters(r, term) != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	changes := g.voterChanges
	g.learning = g.learning || g.node.Tasks.Spawn(func() { g.setTerm(g.lookUpTerm(r, term), changes) })
}

// LearnTerm makes a leader look up its leaderTerm now, while its disks may still be fast, so that a later ConfirmLeader can succeed.
// It does not wait.
func (g *Group) LearnTerm() {
	if r := g.Replica.Load(); r != nil {
		g.learnTerm(r)
	}
}

// setTerm stores the result of learnTerm's lookup, unless the voters have changed since the lookup began.
func (g *Group) setTerm(learned leaderTerm, changes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.learning = false
	if g.voterChanges == changes {
		g.term = learned
	}
}

// lookUpTerm returns the leaderTerm of a replica that leads in a term, or the zero value if its leadership is in doubt.
func (g *Group) lookUpTerm(r *GroupReplica, term uint64) leaderTerm {
	n := g.node
	sent := n.Engine.SentCommit(g.ID)
	if g.ReadIndex(r) != nil {
		return leaderTerm{}
	}
	ctx, cancel := context.WithTimeout(n.background, n.AttemptTimeout)
	defer cancel()
	voters, err := n.Engine.AppliedVoters(ctx, g.ID)
	if err != nil {
		return leaderTerm{}
	}
	g.recordApplied(r, sent)
	// If the replica led in this term both before and after the ReadIndex, the ReadIndex ran in this term.
	if leader, now := n.Engine.Leader(g.ID); leader != r.ID || now != term {
		return leaderTerm{}
	}
	return leaderTerm{r.ID, term, voters}
}
