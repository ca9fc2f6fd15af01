type = "console";
