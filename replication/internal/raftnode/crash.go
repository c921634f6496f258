package raftnode

import (
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/distributedcache/cache/internal/base"
)

// handlePanic is called on a dragonboat goroutine that is about to panic because an internal check has failed. The panic would
// terminate the process. Instead, handlePanic fences the node, records the replica that the goroutine was working on as corrupt,
// and exits the goroutine in such a way that Close does not wait for it. It returns only if the calling goroutine is not one of
// dragonboat's workers.
func (n *Node) handlePanic(p *enginePanic) {
	worker, ending := currentWorkerKind()
	if ending { // the worker is already exiting, and one of its deferred functions has panicked too
		runtime.Goexit()
	}
	if worker == nil {
		return
	}
	<-n.opened
	// The search for the replica sleeps while this goroutine holds locks, so skip it if possible. If the node had already failed,
	// no replica is to blame: for example, a failed log store returns no data. The replica is then needed only to release its lock below.
	var replica *runningReplica
	if !n.fence.Down() || worker.commits {
		replica = n.internals.replicaOf(worker, p.Message) // before tripping the fence, after which other workers may hold their locks for long
	}
	wasHealthy := !n.fence.Down() // otherwise the earlier failure has caused the panic
	n.fence.Trip(p)
	n.cfg.Logger.Error("the raft engine panicked; the node is fenced", "error", p, "stack", string(debug.Stack()))
	if wasHealthy && replica != nil {
		n.writeNote(damagedNote, replica.ReplicaID, p.Error())
	}
	if worker.commits && replica != nil {
		replica.lock.Unlock() // the only lock that the engine does not release by defer
	}
	n.internals.detachWorker(worker)
	runtime.Goexit()
}

// fenceOnPanic is deferred around calls into dragonboat that run on the caller's goroutine. It fences the node if dragonboat
// panics, and turns the panic into an error.
func (n *Node) fenceOnPanic(err *error) {
	switch p := recover().(type) {
	case nil:
	case *enginePanic:
		n.fence.Trip(p)
		*err = p
	default:
		panic(p)
	}
}

// workerKind describes one kind of dragonboat's worker goroutines.
type workerKind struct {
	function string   // its outermost function
	stopper  []string // path from NodeHost to the Stopper that waits for it
	pool     []string // path from NodeHost to the worker pool that it manages; nil if it manages none
	applies  bool     // it applies entries
	commits  bool     // it is currently inside node.commitRaftUpdate
}

func workerKinds() []workerKind {
	return []workerKind{
		{function: ".(*engine).stepWorkerMain", stopper: []string{"engine", "nodeStopper"}},
		{function: ".(*engine).commitWorkerMain", stopper: []string{"engine", "commitStopper"}},
		{function: ".(*engine).applyWorkerMain", stopper: []string{"engine", "taskStopper"}, applies: true},
		{function: ".(*ssWorker).workerMain", stopper: []string{"engine", "wp", "workerStopper"}},
		{function: ".(*closeWorker).workerMain", stopper: []string{"engine", "cp", "workerStopper"}},
		{function: ".(*workerPool).workerPoolMain", stopper: []string{"engine", "wp", "poolStopper"}, pool: []string{"engine", "wp"}},
		{function: ".(*closeWorkerPool).workerPoolMain", stopper: []string{"engine", "cp", "poolStopper"}, pool: []string{"engine", "cp"}},
		{function: "/internal/transport.", stopper: []string{"transport", "stopper"}},
		{function: ".(*NodeHost).", stopper: []string{"stopper"}},
	}
}

// maxFrames exceeds the depth of the stack of a worker.
const maxFrames = 256

// currentWorkerKind returns the kind of the calling goroutine, or nil if it is not a worker. It also reports whether the
// goroutine is already exiting through runtime.Goexit.
func currentWorkerKind() (found *workerKind, ending bool) {
	pcs := make([]uintptr, maxFrames)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs)])
	commits := false
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		ending = ending || f.Function == "runtime.Goexit"
		commits = commits || strings.HasSuffix(f.Function, ".(*node).commitRaftUpdate")
		if strings.Contains(f.Function, "/syncutil.(*Stopper).runWorker") {
			return found, ending
		}
		if !strings.Contains(f.Function, "/dragonboat/") {
			continue
		}
		for _, w := range workerKinds() { // the outermost matching frame identifies the goroutine
			if strings.Contains(f.Function, w.function) {
				found = &w
				found.commits = commits
				break
			}
		}
	}
	return nil, false
}

// detachWorker removes the calling goroutine from those that dragonboat waits for when it closes. If the goroutine manages a pool
// of workers, detachWorker first takes over its duties: it blocks until dragonboat closes, and then stops the pool.
func (e hostInternals) detachWorker(w *workerKind) {
	if w.pool != nil {
		pool := e.field(w.pool...)
		stop := reflect.ValueOf(*fieldPtr[chan struct{}](e.field(w.stopper...), "shouldStopC"))
		cases := []reflect.SelectCase{{Dir: reflect.SelectRecv, Chan: stop}}
		if ready := pool.FieldByName("ready"); ready.IsValid() { // drain it, or whoever hands a stopped replica to the pool would block
			ready = reflect.NewAt(ready.Type(), unsafe.Pointer(ready.UnsafeAddr())).Elem()
			cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: ready})
		}
		for chosen := -1; chosen != 0; {
			chosen, _, _ = reflect.Select(cases)
		}
		e.field(append(w.pool, "workerStopper")...).Addr().MethodByName("Stop").Call(nil)
	}
	fieldPtr[sync.WaitGroup](e.field(w.stopper...), "wg").Done()
}

const (
	// lockProbes and lockProbeInterval bound the search for the replica whose lock the panicking worker holds. Other workers hold
	// such locks for microseconds, or while they apply entries. On a busy machine, such a worker may have to wait for a processor,
	// so the search continues for up to maxLockProbes probes while several candidates remain.
	lockProbes        = 50
	maxLockProbes     = 500
	lockProbeInterval = time.Millisecond
)

// tryLocker is the lock that a worker holds while it works on a replica.
type tryLocker interface {
	TryLock() bool
	Unlock()
}

// runningReplica is a replica that dragonboat runs.
type runningReplica struct {
	ReplicaID
	lock tryLocker // which of the replica's locks this is depends on the kind of worker
}

// replicaOf returns the replica that the calling worker works on: the one named in the panic
// message, or else the only one whose lock stays locked; nil if there is no such replica.
func (e hostInternals) replicaOf(w *workerKind, message string) *runningReplica {
	var all []runningReplica
	fieldPtr[sync.Map](e.field("mu"), "shards").Range(func(_, node any) bool {
		v := reflect.ValueOf(node).Elem()
		r := runningReplica{ReplicaID: ReplicaID{Group: base.GroupID(*fieldPtr[uint64](v, "shardID") - 1), Replica: *fieldPtr[uint64](v, "replicaID")}}
		if r.lock = fieldPtr[sync.Mutex](v, "raftMu"); w.applies {
			r.lock = fieldPtr[sync.RWMutex](v.FieldByName("sm").Elem(), "mu")
		}
		all = append(all, r)
		return true
	})
	for _, r := range all {
		if strings.Contains(message, fmt.Sprintf("[%05d:%05d]", RaftID(r.Group)%100000, r.Replica%100000)) {
			return &r
		}
	}
	return onlyLocked(all)
}

// onlyLocked returns the only replica whose lock stays locked; nil if there is none, or more than one.
func onlyLocked(all []runningReplica) *runningReplica {
	for i := 0; i < lockProbes || len(all) > 1 && i < maxLockProbes; i++ {
		all = slices.DeleteFunc(all, func(r runningReplica) bool {
			free := r.lock.TryLock()
			if free {
				r.lock.Unlock()
			}
			return free
		})
		time.Sleep(lockProbeInterval)
	}
	if len(all) != 1 {
		return nil
	}
	return &all[0]
}
