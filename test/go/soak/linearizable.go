package main

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/anishathalye/porcupine"
)

// register is the state of one key; the zero value is a missing key.
type register struct {
	value    string
	revision int64
}

// The input of an operation is its whole record. The caller has resolved or dropped those without a response.
var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(before, input, _ any) (bool, any) {
		state, op := before.(register), input.(record)
		if op.Op == opSwap && op.Succeeded != (op.Compared == state.revision) {
			return false, state
		}
		if op.Succeeded {
			return op.Revision > state.revision, register{op.Value, op.Revision}
		}
		var read register
		for _, found := range op.Pairs {
			read = register{found.Value, found.Revision}
		}
		return read == state, state
	},
}

func checkRegisters(input io.Reader, output io.Writer) error {
	var records []record
	if err := json.NewDecoder(input).Decode(&records); err != nil {
		return err
	}
	byKey := map[string][]porcupine.Operation{}
	for _, op := range records {
		byKey[op.Key] = append(byKey[op.Key], porcupine.Operation{Input: op, Call: int64(op.Call * 1e9), Return: int64(op.Done * 1e9)})
	}
	for key, history := range byKey {
		verdict, info := porcupine.CheckOperationsVerbose(registerModel, history, time.Minute)
		if verdict == porcupine.Ok {
			continue
		}
		var reached int64
		for _, partial := range info.PartialLinearizationsOperations()[0] {
			for _, op := range partial {
				reached = max(reached, op.Input.(record).Revision)
			}
		}
		if _, err := fmt.Fprintf(output, "the history of %s is %s after revision %d\n", key, verdict, reached); err != nil {
			return err
		}
	}
	return nil
}
