package logentry

import (
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestFeedCommandsGolden(t *testing.T) {
	for name, cmd := range map[string]*Command{
		"clear":     {Stamp: 7, Step: Step{Kind: StepClear}, Range: base.PrimaryPrefix("page/")},
		"keep_feed": {Stamp: 8, Step: Step{Kind: StepKeep, At: 100}, Range: base.Feed()},
		"policy":    {Stamp: 9, Step: Step{Kind: StepPolicy}, Policy: []byte("roles")},
	} {
		buf := cmd.Append(nil)
		testkit.Golden(t, "command_"+name, buf)
		if got, err := DecodeCommand(buf); err != nil || !reflect.DeepEqual(got, cmd) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestKeepPreviousGolden(t *testing.T) {
	want := &Command{Stamp: 8, Step: Step{Kind: StepKeepPrevious, At: 100}, Range: base.PrimaryPrefix("account/")}
	buf := want.Append(nil)
	testkit.Golden(t, "command_v7_keep_previous", buf)
	if got, err := DecodeCommand(buf); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestResumeGolden(t *testing.T) {
	want := Result{Version: 7, Versions: []base.Version{7}, Resume: base.K("page/9", "")}
	buf := AppendResult(AppendResultsHead(nil, 1), &want)
	testkit.Golden(t, "results_resume", buf)
	var got Result
	if err := DecodeResults(buf, []*Result{&got}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}
