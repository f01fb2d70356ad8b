package tests

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"spilo"
)

func participant(t *testing.T, directory, name string, o spilo.ElectionOptions) *spilo.Election {
	o.TTL = time.Minute
	election := must(spilo.NewElection("sqlite://"+directory+"/store.db", "jobs", name, o))
	t.Cleanup(func() { election.Close() })
	return election
}

func TestTheLockPassesFromOneParticipantToTheNext(t *testing.T) {
	directory, ctx := t.TempDir(), patient(t)
	events, leaders := make(chan string, 100), make(chan string, 100)
	a := participant(t, directory, "a", spilo.ElectionOptions{
		OnEvent: func(event spilo.Event, token uint64) { events <- fmt.Sprintln(event, token) },
	})
	b := participant(t, directory, "b", spilo.ElectionOptions{
		OnLeader: func(leader string) { leaders <- leader },
	})
	ok(t, a.Start())
	first := must(a.WaitForLock(ctx))
	equal(t, next(t, events), fmt.Sprintln(spilo.EventAcquired, first))
	equal(t, a.Token() == first && a.TimeLeft() > 0, true)

	ok(t, b.Start())
	equal(t, next(t, leaders), "a")
	equal(t, must(b.Leader(ctx)), "a")
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	is(t, only(b.WaitForLock(short)), spilo.ErrTimedOut, context.DeadlineExceeded)

	ok(t, a.Resign(ctx))
	equal(t, next(t, events), fmt.Sprintln(spilo.EventLost, first))
	equal(t, must(b.WaitForLock(ctx)) > first, true)
}

func TestAHoldEndsWithTheLock(t *testing.T) {
	a, ctx := participant(t, t.TempDir(), "a", spilo.ElectionOptions{}), patient(t)
	ok(t, a.Start())
	_, _, cancelFirst, err := a.Hold(ctx)
	ok(t, err)
	var jobs [2]context.Context
	for i := range jobs {
		held, token, cancel, err := a.Hold(context.Background())
		ok(t, err)
		defer cancel()
		_, hasDeadline := held.Deadline()
		equal(t, token == a.Token() && !hasDeadline, true)
		jobs[i] = held
	}

	cancelFirst()
	equal(t, must(a.Leader(ctx)), "a")
	ok(t, jobs[0].Err())
	ok(t, a.Resign(ctx))
	for _, held := range jobs {
		next(t, held.Done())
	}
}

func TestCloseEndsTheCallsOfOtherGoroutines(t *testing.T) {
	directory := t.TempDir()
	holder := participant(t, directory, "a", spilo.ElectionOptions{})
	ok(t, holder.Start())
	must(holder.WaitForLock(patient(t)))
	waiter := participant(t, directory, "b", spilo.ElectionOptions{})
	ok(t, waiter.Start())

	results := make(chan error, 16)
	var begun sync.WaitGroup
	for i := 0; i < cap(results); i++ {
		begun.Add(1)
		go func() {
			begun.Done()
			results <- only(waiter.WaitForLock(context.Background()))
			waiter.Close()
		}()
	}
	begun.Wait()
	waiter.Close()
	for i := 0; i < cap(results); i++ {
		is(t, next(t, results), spilo.ErrCancelled)
	}
	runtime.GC()
	equal(t, waiter.Token(), 0)
	is(t, waiter.Start(), spilo.ErrConflict)
}

func TestACallbackCanCloseItsElection(t *testing.T) {
	self, closed := make(chan *spilo.Election, 1), make(chan bool)
	election := participant(t, t.TempDir(), "a", spilo.ElectionOptions{
		OnEvent: func(spilo.Event, uint64) {
			(<-self).Close()
			close(closed)
		},
	})
	self <- election
	ok(t, election.Start())
	next(t, closed)
	equal(t, election.Token(), 0)
}
