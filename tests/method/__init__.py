"""Tests of the five files of the method: flow, plan, rollout, loss and step."""
