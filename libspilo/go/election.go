package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"os"
	"runtime"
	"time"
)

// An Event is what happens to one grant of an election's lock.
type Event string

// The events. An event of a later library is "unknown".
const (
	EventAcquired Event = "acquired" // This participant has got the lock.
	EventAtRisk   Event = "at_risk"  // The lease was not renewed in time; a third of it is left.
	EventLost     Event = "lost"     // The lease has expired, or the lock was given up.
)

var events = map[C.int]Event{
	C.SPILO_EVENT_ACQUIRED: EventAcquired,
	C.SPILO_EVENT_AT_RISK:  EventAtRisk,
	C.SPILO_EVENT_LOST:     EventLost,
}

// ElectionOptions are the options of NewElection. The callbacks come one at a time on a thread of
// the library, and can call any method.
type ElectionOptions struct {
	TTL      time.Duration // The lock of a dead holder is free after this time. Zero: ten seconds.
	OnEvent  func(event Event, token uint64)
	OnLeader func(leader string) // Gets the holder, and each change. Empty: no holder is known.
}

// An Election is one participant in the contest for a lock. At most one participant holds the lock.
// It takes part from Start until Stop or Close.
//
// Waiters get the lock in their order of arrival. Hold tells your work when it must end. A process
// can be frozen just after it has checked the lock, so also send the token to the service that you
// change.
type Election struct {
	service service[cElection]
}

type cElection = *C.spilo_election

var elections = &kind[cElection]{
	clone: func(h cElection, out *cElection, e **C.char) C.int {
		return C.spilo_election_clone(h, out, e)
	},
	cancel: func(h cElection) { C.spilo_election_cancel(h) },
	close:  func(h cElection) { C.spilo_election_close(h) },
}

// NewElection prepares the election name, and contacts no server yet. The store is a URL, or a YAML
// file with the store's section. Each participant needs a unique name.
func NewElection(store, name, participant string, o ElectionOptions) (*Election, error) {
	if o.TTL == 0 {
		o.TTL = 10 * time.Second
	}
	e := new(Election)
	err := e.service.open(elections, o, func(out *cElection, k *call) C.int {
		return C.spilo_election_open(k.text(store), k.text(name), k.text(participant),
			milliseconds(o.TTL), out, k.error)
	})
	if err != nil {
		return nil, err
	}
	if o.OnLeader != nil {
		err = e.service.now(func(h cElection, k *call) C.int {
			return C.spilo_election_on_leader(h, onLeader, e.service.cell, k.error)
		})
	}
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// Start takes part from now on, also while the store is unavailable. It does not wait.
func (e *Election) Start() error {
	return e.service.now(func(h cElection, k *call) C.int {
		return C.spilo_election_start(h, onEvent, e.service.cell, k.error)
	})
}

// WaitForLock waits until this participant holds the lock, and returns the token. After a failure
// the participant still takes part, and can get the lock: call Stop or Close to give up.
func (e *Election) WaitForLock(ctx context.Context) (uint64, error) {
	var token C.uint64_t
	err := e.service.call(ctx, func(h cElection, k *call) C.int {
		return C.spilo_election_wait_for_lock(h, k.limit(forever), &token, k.error)
	})
	return uint64(token), err
}

// Hold is like WaitForLock, but also waits while the lease is at risk. The context held ends with
// ctx, when the lock is given up or lost, or when only a third of the lease is left. If the store
// answers again in time, the next call gives a new context with the same token.
//
// Call cancel when the work has ended. It keeps the lock.
func (e *Election) Hold(ctx context.Context) (
	held context.Context, token uint64, cancel context.CancelFunc, err error,
) {
	var granted C.uint64_t
	var descriptor C.int
	err = e.service.call(ctx, func(h cElection, k *call) C.int {
		return C.spilo_election_hold(h, k.limit(forever), &granted, &descriptor, k.error)
	})
	if err != nil {
		return nil, 0, nil, err
	}

	held, cancel = context.WithCancel(ctx)
	ended := os.NewFile(uintptr(descriptor), "spilo hold")
	go func() {
		ended.Read(make([]byte, 8)) // an error ends the work, too
		cancel()
	}()
	go func() {
		<-held.Done()
		ended.Close()
	}()
	return held, uint64(granted), cancel, nil
}

// Token is the fencing token if this participant holds the lock at this moment, else 0. It grows
// with each grant.
func (e *Election) Token() uint64 {
	defer runtime.KeepAlive(e)
	return uint64(C.spilo_election_token(e.service.pointer))
}

// TimeLeft is the time within which no other participant can get the lock. Zero without the lock.
func (e *Election) TimeLeft() time.Duration {
	defer runtime.KeepAlive(e)
	return duration(C.spilo_election_time_left(e.service.pointer))
}

// Leader asks the store for the name of the holder. Empty: the lock is free. It needs no Start.
func (e *Election) Leader(ctx context.Context) (leader string, err error) {
	err = e.service.call(ctx, func(h cElection, k *call) C.int {
		return C.spilo_election_leader(h, k.limit(toRead), k.textInto(&leader), k.error)
	})
	return leader, err
}

// Resign gives the lock up, and leaves it to the others for one TTL.
func (e *Election) Resign(ctx context.Context) error {
	return e.service.change(ctx, func(h cElection, k *call) C.int {
		return C.spilo_election_resign(h, k.limit(toRead), k.error)
	})
}

// Stop gives the lock up and leaves the election for good.
func (e *Election) Stop(ctx context.Context) error {
	return e.service.change(ctx, func(h cElection, k *call) C.int {
		return C.spilo_election_stop(h, k.limit(toRead), k.error)
	})
}

// Close does what Stop does, with a limit of two seconds, and frees the election. It waits for a
// running callback. After an error, the lock is free when its lease expires.
func (e *Election) Close() error {
	return e.service.close(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		return e.Stop(ctx)
	})
}
