// Command go_reconciler keeps the primary of a cluster on one member, until SIGTERM or SIGINT. It
// only ever switches over, so it loses no commit, and leaves each failover to the cluster.
//
//	go build    # needs the package libspilo-dev
//	./go_reconciler /etc/spilo/n1.yml n2
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"spilo"
)

// leaderToReplace names the leader if the wanted member could take over from it now.
func leaderToReplace(change spilo.Change, wanted string) string {
	state := change.State
	member := state.Member(wanted)
	if change.Err != nil || state.Paused || state.Leader == nil || state.Leader.Name == wanted ||
		member == nil || member.State != "streaming" {
		return ""
	}
	return state.Leader.Name
}

// move returns an error only if another attempt cannot help.
func move(ctx context.Context, client *spilo.Client, leader, wanted string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	// With Leader, a request that rests on an old state does nothing.
	options := spilo.SwitchoverOptions{Leader: leader, NoTerminate: true}
	_, err := client.Switchover(ctx, wanted, options)
	switch {
	case err == nil:
		log.Printf("moved the primary from %s to %s", leader, wanted)
	case errors.Is(err, spilo.ErrAlreadyLeader), errors.Is(err, spilo.ErrLeaderMismatch),
		errors.Is(err, spilo.ErrNoLeader):
		// The leader has changed meanwhile, and the watch brings the new state.
	case errors.Is(err, spilo.ErrDenied), errors.Is(err, spilo.ErrMemberTooOld):
		return err
	case errors.Is(err, spilo.ErrNoCandidate):
		log.Printf("%s may not lead; remove its tag nofailover", wanted)
	case spilo.MayHaveChanged(err):
		log.Printf("the switchover may have begun, so the next state decides: %v", err)
	default:
		log.Printf("%s cannot take over yet: %v", wanted, err)
	}
	return nil
}

func run(ctx context.Context, file, wanted string, settle time.Duration) error {
	client, err := spilo.ClientFromFile(file, "")
	if err != nil {
		return err
	}
	if client, err = client.WithReason("the primary belongs on " + wanted); err != nil {
		return err
	}
	changes, err := client.Watch(ctx)
	if err != nil {
		return err
	}

	var leader string        // the leader to replace, or empty
	var due <-chan time.Time // nil: there is nothing to do
	for {
		select {
		case change, open := <-changes:
			if !open {
				return nil
			}
			if errors.Is(change.Err, spilo.ErrDenied) {
				return change.Err
			} else if change.Err != nil {
				log.Printf("the cluster cannot be read: %v", change.Err)
			} else if change.State.Member(wanted) == nil {
				log.Printf("%s is not a running member", wanted)
			}
			// A member that crashes again and again must not get the primary each time.
			if now := leaderToReplace(change, wanted); now == "" {
				leader, due = "", nil
			} else if now != leader {
				leader, due = now, time.After(settle)
			}
		case <-due:
			if err := move(ctx, client, leader, wanted); err != nil {
				return err
			}
			due = time.After(settle)
		}
	}
}

func main() {
	settle := flag.Duration("settle", 30*time.Second,
		"how long the member must stream first, and the time between two attempts")
	flag.Parse()
	if flag.NArg() != 2 || *settle <= 0 {
		fmt.Fprintln(os.Stderr, "usage: go_reconciler [-settle DURATION] NODE_FILE MEMBER")
		os.Exit(2)
	}
	ctx, release := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer release()
	if err := run(ctx, flag.Arg(0), flag.Arg(1), *settle); err != nil {
		log.Fatal(err)
	}
}
