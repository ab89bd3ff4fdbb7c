<?php
// A fenced transaction in PDO. docs/guards/other-stacks.md has the rules.

function deposit(PDO $db, array $lease, int $amount): void
{
    // In the other modes, a refusal only returns false, and the commit then succeeds without a write.
    $mode = $db->getAttribute(PDO::ATTR_ERRMODE);
    $db->setAttribute(PDO::ATTR_ERRMODE, PDO::ERRMODE_EXCEPTION);
    try {
        deposit_or_throw($db, $lease, $amount);
    } finally {
        $db->setAttribute(PDO::ATTR_ERRMODE, $mode);
    }
}

function deposit_or_throw(PDO $db, array $lease, int $amount): void
{
    $db->beginTransaction();
    try {
        $db->prepare('SELECT fencepost_fence(?, ?, ?)')->execute([$lease['resource'], $lease['issuer'], $lease['token']]);
        $balance = $db->query('SELECT balance FROM accounts WHERE id = 1')->fetchColumn();
        $db->prepare('UPDATE accounts SET balance = ? WHERE id = 1')->execute([$balance + $amount]);
    } catch (Throwable $error) {
        try {
            $db->rollBack();
        } catch (PDOException) {
            // The connection is closed, as after the idle timeout. The first error has the cause.
        }
        throw $error;
    }
    $db->commit();
}

function is_stale(Throwable $error): bool
{
    return $error instanceof PDOException && $error->getCode() === 'ZF001';
}
