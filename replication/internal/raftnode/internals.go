package raftnode

import (
	"fmt"
	"reflect"
	"sync"
	"unsafe"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftpb"
)

// hostInternals gives access to unexported fields of a NodeHost: those that wait for its
// goroutines, and the locks and positions of its replicas.
type hostInternals struct {
	host reflect.Value
	// sending is the struct with the transport's lock and circuit breakers. It is looked up once, because NodeHost.Close clears its
	// transport field while the transport's goroutines still run.
	sending reflect.Value
}

func internalsOf(nh *dragonboat.NodeHost) hostInternals {
	return hostInternals{host: reflect.ValueOf(nh).Elem()}
}

// field returns the field at a path. It panics if there is none; checkPrivateFields has ruled that out.
func (e hostInternals) field(path ...string) reflect.Value { return fieldOf(e.host, path...) }

func fieldOf(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		v = v.FieldByName(name)
		for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		v = reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem() // allows access although the field is unexported
	}
	return v
}

// fieldPtr returns a pointer to a field whose type is known.
func fieldPtr[T any](v reflect.Value, name string) *T {
	f := v.FieldByName(name)
	if f.Type() != reflect.TypeFor[T]() {
		panic(fmt.Sprintf("%v.%s is a %v", v.Type(), name, f.Type()))
	}
	return (*T)(unsafe.Pointer(f.UnsafeAddr()))
}

// replica returns dragonboat's struct of a running replica.
func (e hostInternals) replica(shard uint64) (_ reflect.Value, found bool) {
	node, found := fieldPtr[sync.Map](e.field("mu"), "shards").Load(shard)
	if !found {
		return reflect.Value{}, false
	}
	return reflect.ValueOf(node).Elem(), true
}

// lastApplied returns the index of the last entry that a replica has applied; 0 if there is no replica.
func (e hostInternals) lastApplied(shard uint64) uint64 {
	node, found := e.replica(shard)
	if !found {
		return 0
	}
	last := node.FieldByName("sm").Elem().FieldByName("lastApplied")
	mu := fieldPtr[sync.Mutex](last, "Mutex")
	mu.Lock()
	defer mu.Unlock()
	return *fieldPtr[uint64](last, "index")
}

// members returns the membership that a replica has applied, and the mutex that protects it. Both are nil if the replica is not running.
func (e hostInternals) members(r ReplicaID) (*raftpb.Membership, *sync.RWMutex) {
	node, found := e.replica(RaftID(r.Group))
	if !found || *fieldPtr[uint64](node, "replicaID") != r.Replica {
		return nil, nil
	}
	machine := fieldOf(node, "sm")
	return fieldPtr[raftpb.Membership](fieldOf(machine, "members"), "members"), fieldPtr[sync.RWMutex](machine, "mu")
}
