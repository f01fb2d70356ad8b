package tests

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"spilo"
)

// arguments makes valid arguments for a method of Client, after its context.
func arguments(method reflect.Type) (values []reflect.Value) {
	known := []any{"n1", []string{"n1"}, 18, time.Now().Add(time.Hour), map[string]any{"ttl": 30},
		spilo.StandbySource{RestoreCommand: "false"}}
	for i := 1; i < method.NumIn(); i++ {
		value := reflect.Zero(method.In(i))
		for _, one := range known {
			if reflect.TypeOf(one) == method.In(i) {
				value = reflect.ValueOf(one)
			}
		}
		values = append(values, value)
	}
	return values
}

func TestAContextEndsEachCallOfAClient(t *testing.T) {
	ofContext := reflect.TypeOf((*context.Context)(nil)).Elem()
	methods := reflect.TypeOf((*spilo.Client)(nil))
	for i := 0; i < methods.NumMethod(); i++ {
		method := methods.Method(i)
		if method.Type.NumIn() < 2 || method.Type.In(1) != ofContext || method.Name == "Watch" {
			continue
		}
		t.Run(method.Name, func(t *testing.T) {
			url, asked := silentStore(t)
			client := must(spilo.ClientFromURL(url, "demo", spilo.ClientOptions{}))
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			call := reflect.ValueOf(client).MethodByName(method.Name)
			result := make(chan error, 1)
			go func() {
				out := call.Call(append([]reflect.Value{reflect.ValueOf(ctx)}, arguments(call.Type())...))
				err, _ := out[len(out)-1].Interface().(error)
				result <- err
			}()
			select {
			case <-asked:
			case err := <-result:
				t.Fatal("the call has not asked the store:", err)
			}
			runtime.GC() // the call must survive the finalizer of its client
			cancel()
			err := next(t, result)
			is(t, err, spilo.ErrCancelled, context.Canceled)
			equal(t, spilo.MayHaveChanged(err), false)
		})
	}
}

func TestADeadlineEndsOnlyItsOwnCall(t *testing.T) {
	url, asked := silentStore(t)
	client := must(spilo.ClientFromURL(url, "demo", spilo.ClientOptions{}))
	short, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	is(t, only(client.State(short)), context.DeadlineExceeded)
	is(t, client.Pause(short), spilo.ErrTimedOut, context.DeadlineExceeded)

	for len(asked) > 0 {
		<-asked
	}
	ctx, end := context.WithCancel(context.Background())
	go func() { <-asked; end() }()
	is(t, only(client.State(ctx)), context.Canceled)
}

func TestBadInputIsRefusedBeforeTheStoreIsAsked(t *testing.T) {
	url, asked := silentStore(t)
	client, ctx := must(spilo.ClientFromURL(url, "demo", spilo.ClientOptions{})), patient(t)
	past := spilo.WorkOptions{Wait: -time.Millisecond}
	for text, err := range map[string]error{
		"NUL":           client.Reload(ctx, "n1\x00n2"),
		"start_timeout": client.Restart(ctx, "n1", spilo.RestartOptions{StartTimeout: -time.Hour}),
		"wait":          only(client.Upgrade(ctx, 18, spilo.UpgradeOptions{Work: past})),
		"major version": only(client.CheckUpgrade(ctx, 1<<32+18)),
		"JSON":          only(client.PatchConfig(ctx, map[string]any{"ttl": func() {}})),
		"nil":           only(client.ReplaceConfig(ctx, nil)),
		"range":         client.ScheduleSwitchover(ctx, time.Time{}, "", spilo.ScheduleOptions{}),
		"empty":         only(client.RollingRestartOf(ctx, []string{""}, spilo.RollingRestartOptions{})),
		"scope":         only(spilo.AgentFromText("name: n1", spilo.AgentOptions{})),
	} {
		is(t, fmt.Errorf("wrapped: %w", err), spilo.ErrInvalidArgument)
		if !strings.Contains(err.Error(), text) || errors.Is(err, spilo.ErrConflict) {
			t.Errorf("%#v is not about %s", err, text)
		}
	}
	is(t, only(spilo.ClientFromFile("/none/n1.yml", "")), spilo.ErrNotFound)
	equal(t, must(client.RollingRestartOf(ctx, nil, spilo.RollingRestartOptions{})), nil)
	equal(t, len(asked), 0)
}

func TestAccessReachesTheLibraryAndHidesItsPassword(t *testing.T) {
	t.Parallel()
	url, _ := silentStore(t)
	o := spilo.ClientOptions{Store: spilo.Access{User: "u", Password: "seKret", CAFile: "/none/ca"}}
	equal(t, strings.Contains(fmt.Sprintf("%v %+v %#v", o, o, o), "seKret"), false)
	client, err := spilo.ClientFromURL(url, "demo", o)
	if err == nil {
		_, err = client.State(context.Background()) // ends at the default limit
	}
	equal(t, strings.Contains(err.Error(), "/none/ca"), true)
}

func TestOnlyAKnownCodeProvesThatNothingHasChanged(t *testing.T) {
	for _, err := range []error{&spilo.Error{Code: 99}, errors.New("other")} {
		equal(t, spilo.MayHaveChanged(err), true)
	}
}

func TestAWatchReportsASilentStoreAndEndsWithItsContext(t *testing.T) {
	t.Parallel()
	url, _ := silentStore(t)
	ctx, cancel := context.WithCancel(context.Background())
	changes := must(must(spilo.ClientFromURL(url, "demo", spilo.ClientOptions{})).Watch(ctx))
	runtime.GC()
	is(t, next(t, changes).Err, spilo.ErrUnavailable, spilo.ErrStoreUnavailable)
	cancel()
	for range changes {
	}
}
