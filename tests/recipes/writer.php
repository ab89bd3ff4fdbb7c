<?php
// The program for PDO: see stacks.test.ts.
require $argv[1];

// The recipe must report refusals in any mode.
$db = new PDO('pgsql:', options: [PDO::ATTR_ERRMODE => PDO::ERRMODE_SILENT]);
while ($line = fgets(STDIN)) {
    try {
        deposit($db, json_decode($line, true), 1);
        echo "written\n";
    } catch (Throwable $error) {
        echo is_stale($error) ? 'stale' : json_encode($error->getMessage()), "\n";
    }
}
