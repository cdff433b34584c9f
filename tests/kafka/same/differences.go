package main

var differences = []difference{}
