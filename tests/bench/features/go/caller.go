// The caller of the Go package; interfaces.py describes its lines.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"spilo"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func each[T any](items []T, field func(T) string) (fields []string) {
	for _, item := range items {
		fields = append(fields, field(item))
	}
	return fields
}

func answer(client *spilo.Client, verb, argument string) (fields []string) {
	switch verb {
	case "list":
		return each(must(client.State(ctx)).Members, func(m spilo.Member) string { return m.Name })
	case "show-config":
		postgresql := must(client.Config(ctx))["postgresql"].(map[string]any)
		for name := range postgresql["parameters"].(map[string]any) {
			fields = append(fields, name)
		}
	case "history":
		return each(must(client.History(ctx)), func(s spilo.TimelineSwitch) string { return s.Reason })
	case "events":
		return each(must(client.Events(ctx)), func(e spilo.ClusterEvent) string { return e.Reason })
	case "sessions":
		sessions := must(client.Sessions(ctx)).Sessions
		return each(sessions, func(s spilo.Session) string { return s.Application })
	case "version":
		must(client.Versions(ctx))
	case "why":
		must(client.Why(ctx))
	case "doctor":
		must(client.Doctor(ctx))
	case "edit-config":
		var patch map[string]any
		check(json.Unmarshal([]byte(argument), &patch))
		must(client.PatchConfig(ctx, patch))
	case "pause":
		check(client.Pause(ctx))
		check(client.Resume(ctx))
	case "restart":
		check(client.Restart(ctx, argument, spilo.RestartOptions{}))
	case "switchover":
		must(client.Switchover(ctx, argument, spilo.SwitchoverOptions{}))
	case "reinit":
		check(client.Reinit(ctx, argument, spilo.ReinitOptions{Force: true}))
	case "lock":
		self := fmt.Sprint(os.Getpid())
		election := must(spilo.NewElection(os.Args[1], argument, self, spilo.ElectionOptions{}))
		check(election.Start())
		must(election.WaitForLock(ctx))
		check(election.Close())
	case "watch":
		for change := range must(client.Watch(ctx)) {
			check(change.Err)
			fmt.Println(each(change.State.Members, func(m spilo.Member) string { return m.State }))
		}
	default:
		log.Fatal("unknown verb ", verb)
	}
	return fields
}

func main() {
	client := must(spilo.ClientFromFile(os.Args[1], ""))
	fmt.Println()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		verb, argument, _ := strings.Cut(lines.Text(), " ")
		fmt.Println(strings.Join(answer(client, verb, argument), " "))
	}
}
