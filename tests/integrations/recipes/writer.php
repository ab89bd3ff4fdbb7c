<?php
// The program for PDO: see stacks.test.ts.
require $argv[1];

// The recipe must report refusals in any mode.
$connect = fn () => new PDO('pgsql:', options: [PDO::ATTR_ERRMODE => PDO::ERRMODE_SILENT]);
$db = $connect();
while ($line = fgets(STDIN)) {
    try {
        deposit($db, json_decode($line, true), 1);
        echo "written\n";
    } catch (Throwable $error) {
        echo is_stale($error) ? 'stale' : json_encode($error->getMessage()), "\n";
        if ($db->exec('SELECT 1') === false && str_contains($db->errorInfo()[2], 'no connection')) {
            $db = $connect();
        }
    }
}
