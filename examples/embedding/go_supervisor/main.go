// Command go_supervisor runs a node until SIGTERM or SIGINT, and prints its events. At SIGHUP it
// replaces itself with its binary, which can be a new one, while PostgreSQL keeps running.
//
//	go build    # needs the package libspilo-dev
//	./go_supervisor node.yml
//	sudo ./go_supervisor -user postgres node.yml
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

	"spilo"
)

func run(file, user string) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	ctx, release := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer release()

	agent, err := spilo.AgentFromFile(file, spilo.AgentOptions{
		User:   user,
		OnLog:  func(level spilo.Severity, message string) { log.Printf("[%s] %s", level, message) },
		OnRole: func(_, role spilo.Role) { fmt.Println("role:", role) },
		// PostgreSQL still accepts writes here, so a real supervisor would complete its jobs.
		BeforeDemotion: func(reason string) { fmt.Println("demotion:", reason) },
	})
	if err != nil {
		return err
	}
	defer agent.Close()

	ended := make(chan error, 1)
	go func() {
		err := agent.Start(ctx)
		if err == nil {
			err = agent.Wait(ctx)
		}
		ended <- err
	}()

	for {
		select {
		case <-hangups:
			err := agent.Detach(context.Background())
			if errors.Is(err, spilo.ErrAmbiguous) { // the detach goes on
				err = agent.Wait(context.Background())
			}
			if err != nil {
				log.Printf("[ERROR] the supervisor was not replaced: %v", err)
				continue
			}
			return syscall.Exec(binary, os.Args, os.Environ())
		case err := <-ended:
			if ctx.Err() == nil {
				return err
			}
			// The signal has cancelled only the wait. The node still runs.
			return agent.Stop(context.Background())
		}
	}
}

func main() {
	user := flag.String("user", "", "the user that runs PostgreSQL, if the supervisor is root")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: go_supervisor [-user NAME] NODE_FILE")
		os.Exit(2)
	}
	if err := run(flag.Arg(0), *user); err != nil {
		log.Fatal(err)
	}
}
