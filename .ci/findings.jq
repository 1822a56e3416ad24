# Prints from cargo's JSON messages every error, and the warnings in the files that $new lists.
# It reads the events of --stream, because jq otherwise refuses the deep nesting of a recursive macro's expansion.
($new | split("\n")) as $files
| [foreach (inputs | select(.[0] | .[0] == "message" and (length == 2 or .[1] == "spans"))) as $event ({};
    $event as [$path, $value]
    | if .complete then {} else . end
    | if ($event | length) == 1 then .complete = ($path | length == 2)
      elif $path[1] != "spans" then .[$path[1]] = $value
      elif $path[3] == "is_primary" then .spans[$path[2]].is_primary = $value
      # A warning from a macro counts for every file of its expansion.
      elif $path[-1] == "file_name" and ($files | index([$value])) then .spans[$path[2]].is_new = true
      else . end;
    select(.complete and ((.level | startswith("error")) or any(.spans[]?; .is_primary and .is_new))).rendered)]
# Library and test targets repeat each other's messages.
| unique[]
