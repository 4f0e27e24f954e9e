package router

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSpareTimeCoversTheWholePipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Writer
		if _, known := w.spareTime(0); known {
			t.Error("a new Writer has a timeout")
		}
		w.SetTimeout(5 * time.Second)
		for commands, want := range map[int]time.Duration{1: 3 * time.Second, 9: -time.Second} {
			w.BeginPipeline(commands)
			time.Sleep(time.Second)
			if got, _ := w.spareTime(time.Second / 2); got != want {
				t.Errorf("%d commands leave %v, want %v", commands, got, want)
			}
		}
	})
}
