// Reads operations on keys as JSON, and fails unless they are linearizable.
package main

import (
	"encoding/json"
	"log"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// No value is written twice. Without an End, the outcome of a write is unknown.
type operation struct {
	Key, Value string
	Write      bool
	Begin, End int64
}

var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		one := input.(operation)
		return one.Write || one.Value == state, one.Value
	},
}

func main() {
	var all []operation
	if err := json.NewDecoder(os.Stdin).Decode(&all); err != nil {
		log.Fatal(err)
	}
	read := map[string]bool{}
	for _, one := range all {
		read[one.Value] = read[one.Value] || !one.Write
	}
	keys := map[string][]porcupine.Operation{}
	for _, one := range all {
		if one.End == 0 {
			// One that nobody has read may never have happened, and would only slow the search.
			if !read[one.Value] {
				continue
			}
			one.End = math.MaxInt64
		}
		keys[one.Key] = append(keys[one.Key], porcupine.Operation{Input: one, Call: one.Begin, Return: one.End})
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if found := porcupine.CheckOperationsTimeout(register, keys[key], time.Minute); found != porcupine.Ok {
			log.Fatalf("the history of %s is %s", key, found)
		}
	}
}
