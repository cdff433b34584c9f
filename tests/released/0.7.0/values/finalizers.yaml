# The Job that removes finalizers, without teams.
removeFinalizers: true
